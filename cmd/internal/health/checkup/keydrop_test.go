package checkup

import (
	"fmt"
	"math/rand/v2"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

// TestFindKeyDrop: keys that only the change log has seen are missed, also behind a later snapshot.
func TestFindKeyDrop(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	ctx, etcd := t.Context(), lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	r, err := repotest.TrustingAnybody(repo.Open(ctx, repotest.StoreOf(t), "main"))
	check(err)
	cli, cluster := etcd.Client(t), snapshot.Cluster{Access: probe.Access{Endpoints: etcd.Endpoints()}}
	backUp := func() {
		_, err := backup.Create(ctx, backup.CreateOptions{
			Repo: r, Cluster: cluster, Unencrypted: true, Spool: snapshot.SpoolOptions{Dir: t.TempDir()},
		})
		check(err)
	}
	do := func(op clientv3.Op) {
		_, err := cli.Do(ctx, op)
		check(err)
	}
	backUp()
	rec, err := recordtest.Start(recorder.Options{Repo: r, Cluster: cluster, SpoolDir: t.TempDir()})
	check(err)
	defer func() { check(rec.Stop()) }()
	for i := range 20 { // revisions 2 to 21
		do(clientv3.OpPut(fmt.Sprint(i), "a"))
	}
	do(clientv3.OpPut("0", "b"))
	for i := range 17 { // 23 to 39
		do(clientv3.OpDelete(fmt.Sprint(i)))
	}
	check(rec.Wait(ctx, 39))
	backUp()
	do(clientv3.OpPut("new", "c"))
	check(rec.Wait(ctx, 40))
	before := KeyCount{Revision: 22, Keys: 20}
	for rev, want := range map[object.Revision]*KeyDrop{
		22: nil, 32: nil, 33: {before, 9}, 39: {before, 3}, 40: {before, 4},
	} {
		at, err := point.Locate(ctx, r, point.Point{Revision: rev}, point.Options{})
		check(err)
		got, err := FindKeyDrop(ctx, at, backup.ViewOptions{Repo: r})
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("revision %d: %v, %v; want %v", rev, got, err, want)
		}
	}
}

// TestKeyDropSearchProperty fills an etcd, updates keys, deletes some at once or one by one, and updates the
// rest.
func TestKeyDropSearchProperty(t *testing.T) {
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 2000 {
		keys := []int64{0, 0} // by revision
		write := func(revisions, each int64) {
			for range revisions {
				keys = append(keys, keys[len(keys)-1]+each)
			}
		}
		most := 10 + random.Int64N(500)
		write(most, 1)
		snapshot := KeyCount{object.Revision(len(keys) - 1), most}
		write(random.Int64N(500), 0)
		want := KeyDrop{Before: KeyCount{object.Revision(len(keys) - 1), most}, Left: random.Int64N(most)}
		if random.IntN(2) == 0 {
			write(1, want.Left-most)
		} else {
			write(most-want.Left, -1)
		}
		write(random.Int64N(500), 0)
		asked, compacted := 0, random.IntN(4) == 0
		m := KeyCounter{Revision: object.Revision(len(keys) - 1)}
		m.Count = func(rev object.Revision) (int64, bool) {
			asked++
			return keys[rev], !compacted || rev == m.Revision
		}
		if compacted {
			m.Compacted, want.Before = m.Revision, snapshot
		}
		switch got := m.Search([]KeyCount{snapshot}); {
		case 2*want.Left >= most:
			if got != nil || asked > 12 {
				t.Fatalf("%+v after %d counts, although %d of %d keys are left", got, asked, want.Left, most)
			}
		case got == nil || *got != want || asked > 40:
			t.Fatalf("%+v after %d counts, want %+v", got, asked, want)
		}
	}
}
