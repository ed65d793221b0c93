package cluster

import (
	"context"
	"encoding/base64"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/control"
)

const (
	// secret is as k8s.io/apiserver 0.36.3 encrypts it with key1.
	secret = "azhzOmVuYzphZXNjYmM6djE6a2V5MTpC9xAfYwX0XpgPsiYPLMGP628L5PSe6M/zbzRYxGG4HIOEmjbz" +
		"jLxiQsiSeGtIx3g="
	key1      = "{name: key1, secret: c2VjcmV0IGlzIHNlY3VyZSwgaXMgaXQ/IHllcyBpdCE=}"
	otherKey1 = "{name: key1, secret: eHh4eHh4eHh4eHh4eHh4eA==}"
	key2      = "{name: key2, secret: eHh4eHh4eHh4eHh4eHh4eA==}"
)

// TestRetiredKey: a master whose API server cannot decrypt the restore point refuses before anything stops.
// Former values, other API servers' objects and those of a key management service do not count.
func TestRetiredKey(t *testing.T) {
	t.Parallel()
	m, ctx := newMasters(t), t.Context()
	m.backUpSecrets()
	setKeys := func(name, keys string) {
		putAPIServer(t, m.hosts[name].Root, "--encryption-provider-config=/keys.yaml")
		fixture.Put(t, m.hosts[name].Root, "keys.yaml",
			"resources: [providers: [aescbc: {keys: ["+keys+"]}]]")
	}
	b := m.basis()
	try := func() error { return siteOf(m.hosts["m1"], openRepo(t, m.dir)).Try(ctx, &b, nil) }
	setKeys("m1", key2)
	wantError(t, try(), fail.Unsafe, "1 object would be unreadable: /registry/secrets/n/a is encrypted with")
	b.IgnoreSecrets = true
	m.check(try())
	b.IgnoreSecrets = false
	setKeys("m1", key1+","+otherKey1)
	m.check(try())

	setKeys("m2", otherKey1)
	c := m.crew(m.open(b))
	c.until(Rebuild)
	rebuild := func(ctx context.Context, name string) error { return c.runUntil(ctx, name, Fence) }
	for range 2 { // the second run finds the data rebuilt
		wantError(t, rebuild(ctx, "m2"), fail.Unsafe, "cannot be decrypted with this API server's key key1")
	}
	setKeys("m2", key1)
	m.check(c.on(m.names, rebuild))
}

func (m *masters) backUpSecrets() {
	m.each(control.VerbBegin)
	m.put("good")
	current, err := base64.StdEncoding.DecodeString(secret)
	m.check(err)
	const former = "k8s:enc:aescbc:v1:key0:ciphertext"
	cli := m.client(m.endpoints()...)
	for _, kv := range [][2]string{
		{"/registry/secrets/n/a", former},
		{"/registry/secrets/n/a", string(current)},
		{"/registry/secrets/n/deleted", former},
		{"/registry/secrets/n/kms", "k8s:enc:kms:v2:vault:ciphertext"},
		{"/tenant/secrets/n/a", former},
	} {
		_, err := cli.Put(m.t.Context(), kv[0], kv[1])
		m.check(err)
	}
	_, err = cli.Delete(m.t.Context(), "/registry/secrets/n/deleted")
	m.check(err)
	for _, name := range m.names {
		m.serves(name, "good")
	}
	m.backUp()
	m.each(control.VerbStop)
}
