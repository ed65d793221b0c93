package kit

import (
	"reflect"
	"slices"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/host"
)

// EncryptsLike reports whether the API servers of the kit and of a machine have the same encryption
// configuration, apart from its layout. It is also true if either has no API server.
func (k *Kit) EncryptsLike(m *host.Machine) bool {
	const program = "kube-apiserver"
	if len(m.Part(program)) == 0 ||
		!slices.ContainsFunc(k.Uses, func(u Use) bool { return u.Program == program }) {
		return true
	}
	var inKit, onMachine any
	for _, flag := range encryptionFlags {
		for _, file := range k.filesOf(program, flag) {
			inKit = withoutLayout(k.content(file))
		}
		for _, w := range m.Part(program) {
			if name := w.Settings[flag].Value; name != "" {
				file, _ := w.HostPath(name)
				text, _ := m.Tree().Read(file) // a file that cannot be read equals none that has keys
				onMachine = withoutLayout(text)
			}
		}
	}
	return reflect.DeepEqual(inKit, onMachine)
}

// withoutLayout returns the values in a YAML document; the text itself if it cannot be parsed.
func withoutLayout(text []byte) (v any) {
	if yaml.Unmarshal(text, &v) != nil {
		return text
	}
	return v
}
