package enroll

import (
	"testing"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
)

// TestRightToRead: setup tests its keys on a backup before it knows the key of any master.
func TestRightToRead(t *testing.T) {
	st, dir := repotest.FileStore(t)
	master := forge.Must(repo.Open(t.Context(), st, "main")).Trusting(repotest.NewHost(t, "m1").Policy())
	repotest.TakeBackup(t, master, object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 7, repotest.Day)
	u := firstMaster(dir)
	u.Config.Store, u.answers.Cluster = dir, "main"
	if err := u.openAnswered(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := u.testReading(t.Context()); err != nil {
		t.Error(err)
	}
}
