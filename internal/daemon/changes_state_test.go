package daemon

import (
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// TestAfterBackups compares the verdict with and without the older segments, for every set of two snapshots
// and six overlapping segments.
func TestAfterBackups(t *testing.T) {
	line, there := object.Timeline{Cluster: 1, Cut: 1}, store.Info{Key: "there"}
	dropped, broken := 0, 0
	for set := range 8 * 8 << 6 {
		c := &repo.Catalog{Entries: []repo.Entry{
			{Timeline: line, Revision: object.Revision(1 + set&7), Data: there, Manifest: there},
			{Timeline: line, Revision: object.Revision(1 + set>>3&7), Data: there, Manifest: there},
			{Timeline: line, Revision: 100, Data: there}, // unfinished
			{Timeline: object.Timeline{Cluster: 1, Cut: 2}, Revision: 100, Data: there, Manifest: there},
		}}
		for i := range object.Revision(6) {
			if set>>(6+i)&1 == 1 {
				c.Segments = append(c.Segments, object.Segment{Timeline: line, First: i + 2, Last: i + 3})
			}
		}
		less, want := afterBackups(c), findUnreached(c, line)
		if got := findUnreached(less, line); got != want {
			t.Fatalf("set %012b: %q, want %q", set, got, want)
		}
		dropped, broken = dropped+len(c.Segments)-len(less.Segments), broken+len(want)
	}
	if dropped == 0 || broken == 0 {
		t.Errorf("%d segments were left out, and %d bytes of verdicts compared", dropped, broken)
	}
}

// TestNoProofAtStart is a regression test: every start asked a member for its HashKV, during the catch-up.
func TestNoProofAtStart(t *testing.T) {
	c, proofs := newChangesState(), 0
	c.attach(nil, func() { proofs++ })
	if c.proveAfter(object.NewSnapshotID(c.since.Add(-time.Second))); proofs != 0 {
		t.Errorf("%d proofs for a snapshot from before the start", proofs)
	}
	for _, id := range []object.SnapshotID{object.NewSnapshotID(c.since), object.NewSnapshotID(time.Now())} {
		c.proveAfter(id)
		c.proveAfter(id) // at the next listing, or after a reload
	}
	if proofs != 2 {
		t.Errorf("%d proofs for two new snapshots", proofs)
	}
}
