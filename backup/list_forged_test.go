package backup

import (
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// TestListForged checks that forged backups and segments are listed if keys are pinned, and affect neither
// the restorable ranges of the change log nor whether its timeline continues.
func TestListForged(t *testing.T) {
	r := newRig(t)
	_, other := signing(t, "m2")
	policy, _ := signing(t, "m1", other)
	r.repo.Trusting(policy)
	content, info := snapshotFile(t, 3)
	now := time.Now()
	m := r.add(t, content, info, now.Add(-time.Hour), false)
	mark := coord.Recorded{Timeline: m.Timeline, Highest: info.Revision, Through: info.Revision}
	mark.Time = now.Add(-time.Minute)
	if err := r.repo.Marks().PutRecorded(t.Context(), mark); err != nil {
		t.Fatal(err)
	}
	forge(t, r.st, m, m.Timeline, info.Revision+50)
	forge(t, r.st, m, object.Timeline{Cluster: testCluster, Cut: 2}, info.Revision+50)
	key := object.SegmentKey(m.Timeline, info.Revision+1, info.Revision+3, object.NewSnapshotID(now), true)
	putObject(t, r.st, "main/"+key, []byte("garbage"))

	l := r.listed(t)
	if n := len(l.Backups); n != 3 || l.ForgedCount != 1 || !slices.Equal(l.Forged, []string{key}) {
		t.Errorf("%d backups listed, ignored segments %v; want all 3, and %s", n, l.Forged, key)
	}
	for _, row := range l.Backups {
		if (row.ID == m.ID) != (row.Signed.State == trust.Trusted) {
			t.Errorf("backup %s is listed as %s", row.ID, row.Signed)
		}
	}
	ws, recorded := l.AnyMoment.Windows, l.AnyMoment.Recorded
	if len(ws) != 1 || ws[0].Timeline != m.Timeline || ws[0].To != info.Revision {
		t.Errorf("restore points: %+v, want those up to revision %d of %s", ws, info.Revision, m.Timeline)
	}
	if len(recorded) != 1 || recorded[0].Ended != "" || recorded[0].Through != info.Revision {
		t.Errorf("recorded: %+v, want the timeline to continue", recorded)
	}
}
