package kit_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"testing"

	"golang.org/x/crypto/nacl/secretbox"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
)

// TestRancherSecretKeys finds the key on the server, and in a kit that may have the keys of authorities.
func TestRancherSecretKeys(t *testing.T) {
	var key [32]byte
	var nonce [24]byte
	const object, cred = "k8s\x00secret", "/server/cred/encryption-config.json"
	name := []byte("/registry/secrets/shop/db")
	value := secretbox.Seal(append([]byte("k8s:enc:secretbox:v1:secretboxkey:"), nonce[:]...), []byte(object),
		&nonce, &key)
	keys := fmt.Sprintf(`{"resources":[{"providers":[{"secretbox":{"keys":[{"name":"secretboxkey","secret":%q}]}},
{"identity":{}}]}]}`, base64.StdEncoding.EncodeToString(key[:]))

	for _, c := range []struct{ program, data, config, file, etcd string }{
		{"k3s", "/var/lib/rancher/k3s", "", "/var/lib/rancher/k3s" + cred, ""},
		{"rke2", "/big", "data-dir: /big", "/big" + cred, ""},
		{"k3s", "/var/lib/rancher/k3s", "kube-apiserver-arg+: [v=2, encryption-provider-config=/k]", "/k", ""},
		{
			"k3s", "/var/lib/rancher/k3s", "datastore-endpoint: http://127.0.0.1:2379",
			"/var/lib/rancher/k3s" + cred, "[Service]\nExecStart=/usr/bin/etcd --name a --listen-peer-urls http://10.0.0.1:2380\n",
		},
	} {
		root, token := t.TempDir(), c.data+"/server/token"
		for file, text := range map[string]string{
			"/etc/rancher/" + c.program + "/config.yaml": c.config, token: "K10", c.file: keys,
			"/etc/systemd/system/etcd.service": c.etcd,
		} {
			fixture.Put(t, root, file, text)
		}
		m := host.Detect(root)
		opens := func(e *kit.Encryption, err error) bool {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			if err := e.Check(name, value); err != nil { // the distribution takes the key from the snapshot
				t.Errorf("%+v: %v", c, err)
			}
			plain, err := e.Open(name, value)
			return string(plain) == object && !errors.Is(err, kit.ErrNoKey)
		}
		if !opens(kit.EncryptionOn(m)) {
			t.Errorf("%+v: the server has no key", c)
		}
		for _, consent := range []bool{true, false} {
			k, err := kit.Collect(m, kit.Options{CAKeys: consent})
			if err != nil {
				t.Fatal(err)
			}
			if opens(k.Encryption()) != consent || (k.Find(token) != nil) != consent ||
				slices.Contains(k.OmittedCAKeys(), c.file) == consent || k.NeededKeys() != nil {
				t.Errorf("%+v, with ca_keys %v: got %+v", c, consent, k)
			}
		}
	}
}
