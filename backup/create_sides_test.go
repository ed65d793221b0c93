package backup

import (
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
)

// Members differ in one value, so that only their hashes tell them apart.
func TestBackupsFollowTheStoredSide(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	must(etcd.Client(t).Put(ctx, "key", "the-right-value"))
	o := createOptions(t, must(store.Open(ctx, store.Config{URL: "file://" + t.TempDir()})), etcd)
	etcd.WaitHealthy(t)
	right := etcd.HashKV(t, 2, 0).Hash
	warnings := 0
	o.Differs = func(string) { warnings++ }
	expect := func(when string, variants int) {
		t.Helper()
		h := must(timeline.ReadHistory(ctx, o.Repo, must(o.Repo.Catalog(ctx))))
		line, _ := h.Default()
		got := h.LastSnapshot(line).Database.HashKV
		if got != right || len(h.Open()) > 0 || len(h.Imports()) != variants || warnings == 0 {
			t.Fatalf("%s: the default has hash %x, want %x; breaks %v, variants %v, %d warnings", when, got, right,
				h.Open(), h.Imports(), warnings)
		}
		warnings = 0
	}

	etcd.Diverge(t, 0, "the-right-value")
	must(Create(ctx, o))
	must(Create(ctx, o))
	expect("one member differs", 1)

	local := o
	local.Cluster.Local = true
	must(Create(ctx, local))
	local.Scheduled = true
	_, err := Create(ctx, local)
	if err == nil {
		t.Error("a variant counts as the scheduled backup")
	}
	expect("that member is asked for", 2)

	etcd.Diverge(t, 1, "the-right-value")
	must(Create(ctx, o))
	expect("most members differ", 2)
}

// The database is too large for new hashes, so only its snapshot shows that a member differs.
func TestOneMemberOpensNoBreak(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	etcd.FillLarge(t)
	must(etcd.Client(t).Put(ctx, "key", "the-right-value"))
	o := createOptions(t, must(store.Open(ctx, store.Config{URL: "file://" + t.TempDir()})), etcd)
	before := must(Create(ctx, o))
	etcd.Diverge(t, 0, "the-right-value")
	after := must(Create(ctx, o))
	if after.Timeline != before.Timeline || after.Database.HashKV != before.Database.HashKV {
		t.Errorf("the backup is of %s, on timeline %s", after.Source.MemberName, after.Timeline)
	}
}
