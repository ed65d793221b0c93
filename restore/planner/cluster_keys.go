package planner

import (
	"bytes"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/host"
	"etcd-steward/restore/kube"
)

// clusterKeys are the public keys on which Kubernetes' nodes, kubeconfigs and pods depend. A list is empty if
// it is unknown.
type clusterKeys struct {
	// authorities are the CAs that clients trust, and accounts the keys of service account tokens.
	authorities, accounts []string
}

// differ reports whether two lists are known and have no key in common. During a rotation, one has both.
func differ(a, b []string) bool {
	return len(a) > 0 && len(b) > 0 &&
		!slices.ContainsFunc(a, func(key string) bool { return slices.Contains(b, key) })
}

func (k clusterKeys) differsFrom(other clusterKeys) bool {
	return differ(k.authorities, other.authorities) || differ(k.accounts, other.accounts)
}

func keysIn(pem []byte) []string {
	all := kit.PublicKeys(pem)
	for _, cert := range kit.Certificates(pem) {
		all = append(all, string(cert.RawSubjectPublicKeyInfo))
	}
	return all
}

// addFile adds the keys of a file if a program's flag is one that counts. The controller manager publishes
// its --root-ca-file as kube-root-ca.crt.
func (k *clusterKeys) addFile(flag string, read func() []byte) {
	switch flag {
	case "root-ca-file":
		k.authorities = append(k.authorities, keysIn(read())...)
	case "service-account-key-file", "service-account-signing-key-file":
		k.accounts = append(k.accounts, keysIn(read())...)
	}
}

func keysOfKit(content *kit.Kit) (k clusterKeys) {
	for _, use := range content.Uses {
		e := content.Find(use.Path)
		if e != nil {
			k.addFile(use.Flag, func() []byte { return e.Data })
		}
	}
	return k
}

func keysOfMachine(m *host.Machine) (k clusterKeys) {
	for i := range m.Parts {
		w := &m.Parts[i]
		add := func(flag, value string) {
			k.addFile(flag, func() []byte {
				file, _ := w.HostPath(value)
				text, _ := m.Tree().Read(file) // an unreadable file leaves the keys unknown
				return text
			})
		}
		for flag, s := range w.Settings {
			add(flag, s.Value)
		}
		for _, arg := range w.Launch.Args { // the settings have only the last value of a repeated flag
			flag, value, _ := strings.Cut(strings.TrimLeft(arg.Text, "-"), "=")
			add(flag, value)
		}
	}
	return k
}

// pointFacts are what the database of a restore point says about its masters. A list is empty if unknown.
type pointFacts struct {
	// authorities are the public keys of Kubernetes' CAs, and releases those of the API servers.
	authorities, releases []string
}

// factKey matches the keys of the ConfigMap with the CA that the cluster's clients trust, and of the mirror
// pods of the API servers. Its group is the prefix of all keys.
var factKey = regexp.MustCompile(
	`^(.*/)(?:configmaps/kube-system/kube-root-ca\.crt|pods/kube-system/kube-apiserver-[^/]+)$`)

// factsInDatabase leaves out what it cannot read.
func factsInDatabase(ctx context.Context, db string, keys kube.Decrypter) pointFacts {
	last := map[string]revision.KeyValue{}
	err := dbfile.Read(db, func(f *dbfile.File) error {
		newest, _, err := f.Revisions()
		if err != nil {
			return err
		}
		return f.Records(ctx, 0, newest, false, func(r revision.Record) (bool, error) {
			key, err := r.Key()
			switch {
			case err != nil, !bytes.Contains(key, []byte("/kube-system/kube-")), !factKey.Match(key):
			case !r.Tombstone:
				last[string(key)], err = revision.ParseKeyValue(bytes.Clone(r.Value))
			case bytes.Contains(key, []byte("/pods/")): // a deleted ConfigMap still names the CA
				delete(last, string(key))
			}
			return true, err
		})
	})
	if err != nil {
		return pointFacts{}
	}
	return factsOf(slices.Collect(maps.Values(last)), keys)
}

// factsOf reads values whose keys match factKey.
func factsOf(values []revision.KeyValue, keys kube.Decrypter) (facts pointFacts) {
	for _, kv := range values {
		prefix := string(factKey.FindSubmatch(kv.Key)[1])
		o, ok := kube.NewReader(kube.Options{Prefix: prefix, Keys: keys}).Object(kv)
		if !ok {
			continue
		}
		if decoded, err := o.Decode(); err == nil {
			object := kube.Map(decoded.Object)
			facts.authorities = append(facts.authorities, keysIn([]byte(object.Entry("data", "ca.crt")))...)
			facts.releases = append(facts.releases, releasesOfPod(object)...)
		}
	}
	slices.Sort(facts.releases)
	facts.releases = slices.Compact(facts.releases)
	return facts
}
