package checkup

import (
	"fmt"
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
