package backup

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
)

// TestPruneTwin stores second backups with the IDs of real ones, complete or as data alone. Prune used to
// refuse its own plan, which removed and kept one ID. It must ignore them, and report findings that name both
// objects. Once the real one is removed, the next prune removes the other one like any backup.
func TestPruneTwin(t *testing.T) {
	r := newRig(t)
	now := time.Now().Add(-25 * time.Hour) // the data alone has existed for a day
	all := r.hours(t, 8, now)
	var forged []string
	// One is removed, one stays, and one is removed as data alone.
	for i, of := range []*object.Manifest{all[0], all[7], all[3]} {
		content, info := snapshotFile(t, []int{1, 20, 21}[i]) // with revisions that the real ones do not have
		m, obj := r.sealed(t, content, info, of.ID.Time(), false)
		m.ID = of.ID
		m.Object.Key = object.DataKey(m.Timeline, info.Revision, m.ID, false)
		if i == 2 {
			r.putData(t, m, obj)
			if err := os.Chtimes(r.file(m.Object.Key), now, now); err != nil {
				t.Fatal(err)
			}
			forged = append(forged, m.Object.Key)
			continue
		}
		r.put(t, m, obj)
		forged = append(forged, object.ManifestKey(m.Timeline, info.Revision, m.ID))
	}
	o := PruneOptions{Repo: r.repo, Policy: retention.Policy{Last: 3}, AllowUnverified: "a test", Host: "h"}
	o.AllowLarge = true
	for _, want := range []int{5, 2} {
		if res, err := Prune(t.Context(), o); err != nil || res.Removed != want {
			t.Fatalf("removed %+v, %v; want %d backups", res, err, want)
		}
	}
	l := r.listed(t)
	if want := []object.SnapshotID{all[7].ID, all[6].ID, all[5].ID}; !slices.Equal(ids(l), want) {
		t.Errorf("%v are left, want %v", ids(l), want)
	}
	for _, b := range l.Backups {
		if b.Revision != all[7].Database.Revision {
			t.Errorf("backup %s is listed with revision %d, which is the forged one's", b.ID, b.Revision)
		}
	}
	first := object.ManifestKey(all[7].Timeline, all[7].Database.Revision, all[7].ID)
	found := l.Implausible
	if len(found) != 1 || found[0].Key != forged[1] || !strings.Contains(found[0].Problem, first) {
		t.Errorf("findings: %+v, want one that names %s and %s", found, forged[1], first)
	}
}
