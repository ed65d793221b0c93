package recorder

import (
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestGapAfterPrunedLog checks that revisions are reported that etcd compacted while no recorder ran, also if
// a snapshot was taken and all segments were pruned meanwhile.
func TestGapAfterPrunedLog(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	line, recorded := object.Timeline{Cluster: r.clusterID(), Cut: 1}, object.Revision(r.put(10))
	if err := r.repo.Admit(t.Context(), line.Cluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	mark := coord.Recorded{Timeline: line, From: 2, Through: recorded, Highest: recorded}
	if err := r.repo.Marks().PutRecorded(t.Context(), mark); err != nil {
		t.Fatal(err)
	}
	snapshot := r.put(10)
	if _, err := r.cli.Compact(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	r.publish(line, snapshot, 1)
	run := r.start(r.options())
	run.waitStored(r.put(5))
	if n := run.got(SignalGap); n != 1 {
		t.Fatalf("got %d gaps, want 1", n)
	}
	if gap := run.has(SignalGap); gap.From != recorded+1 || int64(gap.To) != snapshot || gap.NeedFull {
		t.Errorf("got %+v, want revisions %d to %d and no demand", gap, recorded+1, snapshot)
	}
}

// TestGapMarkedBeforeSegment checks that the store knows of a gap once it has the segment after it. If the
// recorder is killed and the earlier segments are pruned, nothing else shows the gap.
func TestGapMarkedBeforeSegment(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	line, snapshot := object.Timeline{Cluster: r.clusterID(), Cut: 1}, r.put(10)
	if err := r.repo.Admit(t.Context(), line.Cluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	r.publish(line, snapshot, 1)
	if _, err := r.cli.Compact(t.Context(), r.put(10)); err != nil {
		t.Fatal(err)
	}
	o := r.options()
	o.MarkEvery = time.Hour
	run := r.start(o)
	run.has(SignalGap)
	run.waitStored(r.put(5))
	mark, _, err := r.repo.Marks().Recorded(t.Context(), line)
	if err != nil || len(mark.Gaps) != 1 || int64(mark.Gaps[0].From) != snapshot+1 {
		t.Errorf("got the gaps %+v (%v), want one from revision %d", mark.Gaps, err, snapshot+1)
	}
}
