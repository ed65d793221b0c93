package planner

import (
	"slices"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/integration/repotest"
)

// TestHostOfMember: kits of hosts that are not pinned neither claim a member nor hide its host. An unreadable
// kit of a pinned host could be the member's, so no other one is chosen.
func TestHostOfMember(t *testing.T) {
	st, _ := repotest.FileStore(t)
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	open := func(as repotest.Host, pinned ...repotest.Host) kit.Store {
		r, err := repo.Open(t.Context(), st, "main")
		if err != nil {
			t.Fatal(err)
		}
		return kit.StoreOf(r.Trusting(as.Policy(pinned...)).Documents())
	}
	put := func(name string, archive []byte) repotest.Host {
		h := repotest.NewHost(t, name)
		_, _, err := open(h).Put(t.Context(), name, archive, []age.Recipient{id.Recipient()}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return h
	}
	const peer = "https://192.0.2.2:2380"
	good, err := (&kit.Kit{Host: "m2", Peers: []string{peer}}).Archive()
	if err != nil {
		t.Fatal(err)
	}
	m2, retired, junk := put("m2", good), put("retired", good), put("x", []byte("junk"))
	put("etcd2", []byte("junk"))
	for name, c := range map[string]struct {
		pinned []repotest.Host
		want   string
	}{
		"strangers":  {[]repotest.Host{m2}, "m2"},
		"unreadable": {[]repotest.Host{m2, junk}, ""},
		"two claims": {[]repotest.Host{m2, retired}, ""},
	} {
		got, err := hostOfMember(t.Context(), open(repotest.NewHost(t, "m1"), c.pinned...),
			[]age.Identity{id}, "etcd2", func(k *kit.Kit) bool { return slices.Contains(k.Peers, peer) })
		if got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
