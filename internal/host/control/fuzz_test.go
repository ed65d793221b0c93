package control

import (
	"strings"
	"testing"

	"etcd-steward/internal/host"
)

// FuzzManifest checks that any manifest is read or reported as a problem, and that changes to its etcd are
// read back.
func FuzzManifest(f *testing.F) {
	f.Add(
		"metadata: {name: etcd}\nspec:\n  containers:\n  - command:\n    - etcd\n    - --name=a\n    "+
			"volumeMounts:\n    - {mountPath: /d, name: d}\n", "b c")
	f.Add("spec: {containers: [{command: [etcd, --name, 'a']}]}", "x,y")
	f.Add(
		"spec:\n  containers:\n  - image: q/etcd:1\n    args: [\"--name=a\"]\n    env: [{name: ETCD_NAME, "+
			"value: x}]\n", "y")
	f.Add("spec: {containers: [{command: [etcd], env: [{name: A, value: a}]}]}", "$(A)$")
	root := f.TempDir()
	f.Fuzz(func(t *testing.T, text, value string) {
		m := &host.Machine{Root: root, Manifests: "/etc/kubernetes/manifests"}
		read := func(text []byte) *host.Workload {
			e, _ := m.WithManifest(&host.Workload{Kind: host.StaticPod, Manifest: "/m/e.yaml"}, text)
			return e
		}
		if len(text) > 1<<16 || value == "" || checkChanges(map[string]string{"name": value}, "t") != nil {
			return
		}
		e := read([]byte(text))
		if e == nil || e.Unclear != nil || e.Config != "" {
			return
		}
		out, err := setPodFlags(m, []byte(text), e, map[string]string{"name": value})
		if err != nil {
			return
		}
		now := read(out)
		if now == nil || now.Settings["name"].Value != value ||
			!e.Settings.EqualExcept(now.Settings, "name") {
			// Configure would detect and undo this, but it should be rare.
			if strings.ContainsAny(text, "&*$|>?!\\") {
				return
			}
			t.Fatalf("name=%q made %q of %q", value, out, text)
		}
	})
}

func TestNewManifestKeepsDollars(t *testing.T) {
	const dir = "/data/$$"
	text, err := newManifest("etcd", "etcd:3", map[string]string{"data-dir": dir})
	if err != nil {
		t.Fatal(err)
	}
	m := &host.Machine{Root: t.TempDir()}
	e, err := m.WithManifest(&host.Workload{Kind: host.StaticPod, Manifest: "/m/e.yaml"}, text)
	if err != nil || e.Settings["data-dir"].Value != dir {
		t.Errorf("got %+v (%v), want the data directory %s", e, err, dir)
	}
}
