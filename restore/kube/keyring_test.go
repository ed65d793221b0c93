package kube_test

import (
	"errors"
	"fmt"
	"testing"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

// TestKeyringOfThisMachine: its keys are read once, and only if the given ones fail. integration/kubedrill
// tests those of node kits.
func TestKeyringOfThisMachine(t *testing.T) {
	const key, plain = "/registry/secrets/shop/db", "k8s\x00secret"
	root, notes := t.TempDir(), ""
	fixture.Put(t, root, "etc/kubernetes/keys.yaml", kubetest.EncryptionConfig("aesgcm:here"))
	fixture.Put(t, root, "etc/systemd/system/kube-apiserver.service",
		"[Service]\nExecStart=/bin/kube-apiserver --encryption-provider-config=/etc/kubernetes/keys.yaml\n")
	k := kube.NewKeyring(t.Context(), kube.KeyringOptions{
		Given: kubetest.Keys("aescbc:given"), Root: root,
		Note: func(format string, a ...any) { notes += fmt.Sprintf(format, a...) },
	})
	const used = "using the encryption keys of this machine's API server"
	for _, c := range []struct {
		with, notes string
		err         error
	}{
		{"aescbc:given", "", nil},
		{"aesgcm:here", used, nil},
		{"aesgcm:lost", used, kit.ErrNoKey},
		{"aescbc:given", used, nil},
	} {
		got, err := k.Open([]byte(key), kubetest.Encrypt(c.with, key, []byte(plain)))
		if !errors.Is(err, c.err) || (string(got) == plain) != (err == nil) || notes != c.notes {
			t.Errorf("%s: got %q, %v, and the notes %q", c.with, got, err, notes)
		}
	}
}
