package daemon

import (
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
)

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

func TestFirstMarkOfTimelineIsNoLag(t *testing.T) {
	c := newChangesState()
	recorded := time.Now()
	c.setMark(coord.Recorded{Through: 7, Time: recorded})
	c.setMark(coord.Recorded{From: 5})
	got := c.facts(nil).Through
	if !got.Equal(recorded) {
		t.Errorf("changes count as recorded until %v, want %v", got, recorded)
	}
}
