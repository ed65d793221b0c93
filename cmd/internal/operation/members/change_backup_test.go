package members

import (
	"testing"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// TestLogForBackup: only a log that a restore would follow to the present revision stands for a backup.
func TestLogForBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, c := t.Context(), lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	put := func() object.Revision {
		resp, err := c.Client(t).Put(ctx, "key", "value")
		must(err)
		return object.Revision(resp.Header.Revision)
	}
	id, err := age.GenerateX25519Identity()
	must(err)
	st, _ := repotest.FileStore(t)
	opened, err := repo.Open(ctx, st, "main")
	must(err)
	m1, stranger := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2")
	r := opened.Trusting(m1.Policy(m1))
	cluster := snapshot.Cluster{Access: probe.Access{Endpoints: c.Endpoints()}}
	to := []age.Recipient{id.Recipient()}
	put()
	m, err := backup.Create(ctx, backup.CreateOptions{
		Repo: r, Cluster: cluster, Host: "m1", Spool: snapshot.SpoolOptions{Dir: t.TempDir(), Recipients: to},
	})
	must(err)
	l := logOrBackup{access: cluster.Access}
	l.basis.ClusterID = membership.ID(m.Timeline.Cluster)
	expect := func(when string, r *repo.Repo, want bool) {
		t.Helper()
		if got := l.awaitLog(ctx, r) != nil; got != want {
			t.Errorf("%s: the log stands for the backup: %t", when, got)
		}
	}
	expect("without a recorder", r, false)

	options := recorder.Options{Repo: r, Cluster: cluster, Recipients: to, SpoolDir: t.TempDir()}
	rec, err := recordtest.Start(options)
	must(err)
	must(rec.Wait(ctx, put()))
	must(rec.Stop())
	expect("current", r, true)
	other, err := repo.Open(ctx, st, "main")
	must(err)
	expect("untrusted", other.Trusting(stranger.Policy(stranger)), false)
	if recordedPoint(ctx, r, m.Timeline.Cluster+1) != nil {
		t.Error("it stands for the backup of another cluster")
	}
	planned, err := probe.Look(ctx, cluster.Access, probe.Options{})
	must(err)
	put()
	expect("behind", r, false)
	l.planned, l.basis.DBSize = planned, backupRate
	expect("behind only by the plan's lock", r, true)
	planned.At = planned.At.Add(-plannedFresh)
	expect("behind since an old plan", r, false)
	l.planned, err = probe.Look(ctx, cluster.Access, probe.Options{})
	must(err)
	expect("behind before the plan", r, false)

	rec, err = recordtest.Start(options)
	must(err)
	l.basis.DBSize = 2 << 30
	expect("catching up", r, true)
	must(rec.Stop())
	mark, _, err := r.Marks().Recorded(ctx, m.Timeline)
	must(err)
	mark.Ended = "the revision went backwards"
	must(r.Marks().PutRecorded(ctx, mark))
	expect("ended", r, false)
}
