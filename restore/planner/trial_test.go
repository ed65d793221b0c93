package planner

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
)

// TestConsultDrills checks that a restore plan scales the last drill to the size of its database.
func TestConsultDrills(t *testing.T) {
	in, err := repo.Open(t.Context(), repotest.StoreOf(t), "main")
	if err == nil {
		err = in.Marks().PutDrill(t.Context(), coord.Drill{
			At: time.Now(), Host: "check1", OK: true, Snapshot: object.NewSnapshotID(time.Now()),
			Bytes: 1 << 30, RestoreSeconds: 20,
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	r := &Restoration{site: &cluster.Site{Repo: in}, point: &restore.Plan{}}
	r.point.Source.Size = 2 << 30
	r.consultDrills(t.Context())
	e, said := r.basis.Expected, strings.Join(r.drills, "\n")
	if e == nil || e.RebuildSeconds != 40 || !strings.Contains(said, "about 40") {
		t.Errorf("expected %+v, after %q", e, said)
	}
}
