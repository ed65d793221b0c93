package backup

import (
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/integration/repotest"
)

// TestPruneKits: the kit that was in use at the oldest kept backup stays, with all later ones. A forged one
// does not take its place.
func TestPruneKits(t *testing.T) {
	r, now := newRig(t), time.Now()
	r.hours(t, 6, now)
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	m1, mallory := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m1")
	put := func(by repotest.Host, content string, ago time.Duration, to age.Recipient) object.SnapshotID {
		t.Helper()
		own, err := repo.Open(t.Context(), r.st, "main")
		if err != nil {
			t.Fatal(err)
		}
		k, _, err := kit.StoreOf(own.Trusting(by.Policy(by)).Documents()).Put(t.Context(), "m1", []byte(content),
			[]age.Recipient{to}, now.Add(-ago))
		if err != nil {
			t.Fatal(err)
		}
		return k.ID
	}
	put(m1, "oldest", 9*time.Hour, id.Recipient())
	inUse := put(m1, "in use", 150*time.Minute, id.Recipient()) // the oldest kept backup is 2 hours old
	forged := put(mallory, "forged", 130*time.Minute, id.Recipient())
	newest := put(m1, "newest", time.Minute, id.Recipient())

	pruner, err := repo.Open(t.Context(), r.st, "main")
	if err != nil {
		t.Fatal(err)
	}
	policy := m1.Policy(m1)
	policy.AllowUnsigned = "the backups of this test are not signed"
	res, err := Prune(t.Context(), PruneOptions{
		Repo: pruner.Trusting(policy), Policy: retention.Policy{Last: 2}, AllowUnverified: "a test",
		Host: "m1",
	})
	if err != nil {
		t.Fatal(err)
	}
	left := map[object.SnapshotID]int{}
	c, err := pruner.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range c.Kits {
		left[k.ID.ID]++
	}
	if res.KitsRemoved != 1 || len(left) != 3 || left[inUse] != 2 || left[forged] != 2 || left[newest] != 2 {
		t.Errorf("removed %d, left %v", res.KitsRemoved, left)
	}
}
