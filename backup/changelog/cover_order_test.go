package changelog

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

func inOrder(segs []object.Segment) bool {
	want := slices.Clone(segs)
	object.SortSegments(want)
	return slices.Equal(segs, want)
}

// TestOrderOfListing: no answer depends on the order of the arguments, and no function changes them. Few
// revisions and times make ties common.
func TestOrderOfListing(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	answers := func(snaps []Snapshot, segs []object.Segment) string {
		first, rest := PreferOldest(segs)
		all := []any{first, rest, Windows(snaps, segs), Overlaps(segs), SegmentsNear(segs, at(1), 2)}
		for r := range object.Revision(12) {
			plan, err := Cover(snaps, segs, line, r)
			all = append(all, plan, err, Reach(segs)(r))
		}
		return fmt.Sprint(all)
	}
	for range 100 {
		snaps, segs := make([]Snapshot, 4), make([]object.Segment, 8)
		for i := range snaps {
			snaps[i] = snap(object.Revision(1+rng.IntN(8)), object.Revision(rng.IntN(8)))
		}
		for i, last := range rng.Perm(len(segs)) {
			segs[i] = seg(object.Revision(2+rng.IntN(last+1)), object.Revision(2+last))
			segs[i].ID = object.NewSnapshotID(at(rng.IntN(3)))
		}
		want := answers(snaps, segs)
		slices.Reverse(snaps)
		slices.Reverse(segs)
		snapsBefore, segsBefore := slices.Clone(snaps), slices.Clone(segs)
		if got := answers(snaps, segs); got != want {
			t.Fatalf("the order changes an answer:\n%s%s", show(snaps, segs), cmp.Diff(want, got))
		}
		if !slices.Equal(snaps, snapsBefore) || !slices.Equal(segs, segsBefore) {
			t.Fatalf("the arguments were changed:\n%s", show(snapsBefore, segsBefore))
		}
	}
}

// TestNearByTime: SegmentsNear chooses by time, also if a late recorder wrote the lower revisions, and
// returns the segments by revision.
func TestNearByTime(t *testing.T) {
	var segs []object.Segment
	for _, timeline := range []object.Timeline{line, other} {
		for r := range object.Revision(10) {
			s := seg(r, r)
			s.Timeline, s.ID = timeline, object.NewSnapshotID(at(9-int(r)))
			segs = append(segs, s)
		}
	}
	want := slices.Concat(segs[3:9], segs[13:19])
	if diff := cmp.Diff(want, SegmentsNear(segs, at(4), NearDefault)); diff != "" {
		t.Error(diff)
	}
}

// TestRewindLimit: every revision that etcd can compact at is a limit, and none is taken for UnknownCompact.
func TestRewindLimit(t *testing.T) {
	limits := map[object.Revision]object.Revision{UnknownCompact: 5, 0: 1, 1: 1, 2: 2, 5: 5, 6: 5}
	for compact, want := range limits {
		if ws := Windows([]Snapshot{snap(5, compact)}, nil); len(ws) != 1 || ws[0].From != want {
			t.Errorf("compacted at %d: %+v, want a window from %d", compact, ws, want)
		}
	}
}

// TestNearestOfTimelines: a refusal names the timeline that was asked for, or else the one listed first.
func TestNearestOfTimelines(t *testing.T) {
	ws := []Window{{Timeline: line, From: 1, To: 9}, {Timeline: other, From: 1, To: 9}}
	marks := []Mark{mark(5, 0), {other, 5, at(0), MarkSampled}}
	for asked, want := range map[object.Timeline]*Mark{{}: &marks[0], line: &marks[0], other: &marks[1]} {
		_, err := ResolveTime(ws, marks, asked, at(1), at(1))
		if !strings.Contains(withHint(err), "--timeline "+want.Timeline.String()+" --to-revision 5") {
			t.Errorf("timeline %s: %s", asked, withHint(err))
		}
	}
}
