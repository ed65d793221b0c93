package rekey

import (
	"testing"
	"time"

	"etcd-steward/backup/repo/retention"
	"etcd-steward/integration/repotest"
)

// TestKeeps: a keep counts in the new location without the pin of its master. A stranger's gains nothing.
func TestKeeps(t *testing.T) {
	r, to, ctx, now := newRig(t), repotest.StoreOf(t), t.Context(), time.Now().Truncate(time.Second)
	for days, h := range map[int]repotest.Host{90: r.m1, 900: repotest.NewHost(t, "x")} {
		k := retention.Keep{ID: r.backup.ID, At: now, Until: now.AddDate(0, 0, days), Note: h.Pin().Host}
		if err := retention.PutKeep(ctx, r.open(r.st, h).Documents(), k); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		must(Run(ctx, r.options(to)))
	}
	there := r.open(to, r.admin).Trusting(r.admin.Policy(r.admin)).Documents()
	kept := must(retention.KeepsInForce(ctx, there, now))
	if len(kept) != 1 || kept[0].Note != "m1" || !kept[0].Until.Equal(now.AddDate(0, 0, 90)) ||
		len(must(retention.ListKeeps(ctx, there, ""))) != 3 {
		t.Errorf("%+v", kept)
	}
	byMaster := r.open(to, r.m1).Trusting(r.m1.Policy(r.m1)).Documents()
	if len(must(retention.KeepsInForce(ctx, byMaster, now))) != 1 {
		t.Error("a master that does not trust the rekeying machine ignores the keep")
	}
}
