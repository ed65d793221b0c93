package changelog

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

func withHint(err error) string { return fmt.Sprintf("%v; %s", err, fail.AdviceOf(err).String()) }

func TestUnreachableTexts(t *testing.T) {
	const nearest = "; the nearest restore points: --to-revision "
	windows := []Snapshot{snap(1, UnknownCompact), snap(5, 4), snap(9, 8), snap(12, 12)}
	for _, c := range []struct {
		snaps []Snapshot
		r     object.Revision
		want  string
	}{
		{nil, 3, "revision 3: no snapshot of timeline T; " + noneHint.String()},
		{windows, 0, "revision 0 is before the first restore point of timeline T, 1" + nearest + "1"},
		{windows[:1], 2, "revision 2 is after the last restore point of timeline T, 1" + nearest + "1"},
		{windows, 6, "revision 6 lies in a gap of timeline T: 6 to 7 were not recorded" + nearest +
			"5, or --to-revision 8"},
	} {
		_, err := Cover(c.snaps, nil, line, c.r)
		if got := strings.ReplaceAll(withHint(err), line.String(), "T"); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestPlanOfOverlaps(t *testing.T) {
	base, early, late := snap(1, UnknownCompact), seg(2, 5), seg(2, 9)
	base.Data.Size, late.Modified = 100, epoch
	for r, want := range map[object.Revision]CoverPlan{
		1: {line, 1, base, nil, false},
		5: {line, 5, base, []object.Segment{early}, false},
		6: {line, 6, base, []object.Segment{late}, false},
	} {
		got, err := Cover([]Snapshot{base}, []object.Segment{late, early}, line, r)
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("revision %d: %v\n%s", r, err, diff)
		}
	}
	if n := (CoverPlan{Snapshot: base, Segments: []object.Segment{early, late}}).Bytes(); n != 112 {
		t.Errorf("the plan downloads %d bytes, want 112", n)
	}
}

func TestWindowContents(t *testing.T) {
	a, b, c, d := snap(5, 0), snap(20, UnknownCompact), snap(30, 31), snap(21, UnknownCompact)
	d.Timeline = other
	snaps := []Snapshot{d, c, b, a}
	segs := []object.Segment{seg(21, 22), seg(6, 9), seg(11, 12), seg(18, 19), seg(24, 24), seg(19, 20)}
	ws := Windows(snaps, segs)
	if diff := cmp.Diff([]Window{
		{line, 1, 9, []object.SnapshotID{a.ID}, 1, 4},
		{line, 20, 22, []object.SnapshotID{b.ID}, 2, 4},
		{line, 30, 30, []object.SnapshotID{c.ID}, 0, 0},
		{other, 21, 21, []object.SnapshotID{d.ID}, 0, 0},
	}, ws); diff != "" {
		t.Error(diff)
	}
	if got := Gaps(ws); !slices.Equal(got, []Gap{{line, 10, 19}, {line, 23, 29}}) {
		t.Errorf("gaps: %v", got)
	}
	if diff := cmp.Diff(segs[2:5], Orphans(snaps, segs)); diff != "" {
		t.Errorf("orphans: %s", diff)
	}
	for r, want := range map[object.Revision]int{19: 0, 20: 1, 21: 2, 22: 1, 23: 0} {
		if got := WindowsHolding(ws, r); len(got) != want {
			t.Errorf("revision %d is in %v", r, got)
		}
	}
	for from, want := range map[object.Revision]object.Revision{4: 4, 5: 9, 10: 12, 17: 22, 25: 25} {
		if got := Reach(segs)(from); got != want {
			t.Errorf("revision %d reaches %d, want %d", from, got, want)
		}
	}
}

func TestOverlapLimits(t *testing.T) {
	foreign, second := seg(1, 2), seg(2, 3)
	foreign.Timeline, second.Timeline = other, other
	a, b, c, d := seg(1, 5), seg(3, 5), seg(5, 6), seg(7, 8)
	want := [][2]object.Segment{{a, b}, {a, c}, {foreign, second}}
	if diff := cmp.Diff(want, Overlaps([]object.Segment{second, d, foreign, c, b, a})); diff != "" {
		t.Error(diff)
	}
}

func TestByAge(t *testing.T) {
	var ordered []object.Segment
	for _, s := range []struct {
		stored      int
		id          object.SnapshotID
		first, last object.Revision
	}{
		{0, "0000000009Z", 1, 1},
		{1, "0000000001Z", 1, 1},
		{1, "0000000002Y", 5, 7},
		{1, "0000000002X", 8, 9},
		{1, "0000000002W", 10, 11},
		{1, "0000000002X", 10, 11},
	} {
		ordered = append(ordered,
			object.Segment{Modified: at(s.stored), ID: s.id, First: s.first, Last: s.last})
	}
	for i, a := range ordered {
		for j, b := range ordered {
			if got := ByAge(a, b); (got < 0) != (i < j) {
				t.Errorf("segments %d and %d compare as %d", i, j, got)
			}
		}
	}
}

// extreme returns the first mark in an order, of those that pass a test; nil if none does.
func extreme(marks []Mark, pass func(Mark) bool, rank func(Mark) int64) *Mark {
	var best *Mark
	for _, m := range marks {
		if pass(m) && (best == nil || rank(m) < rank(*best)) {
			best = &m
		}
	}
	return best
}

// TestContradictingMarks compares ResolveTime with its definition, for clocks that disagree in every way.
func TestContradictingMarks(t *testing.T) {
	const seed = 1
	random, when := rand.New(rand.NewPCG(seed, 0)), at(2)
	seconds := func(m Mark) int64 { return int64(m.Time.Sub(epoch) / time.Second) }
	ws := []Window{{Timeline: line, From: 1, To: 2}, {Timeline: line, From: 4, To: 5}}
	for range 5000 {
		var marks []Mark
		for range random.IntN(6) {
			marks = append(marks, mark(1+object.Revision(random.IntN(5)), random.IntN(5)))
		}
		got, err := ResolveTime(ws, append(marks, Mark{other, 1, when, MarkSampled}), line, when, when)
		last := extreme(marks, func(m Mark) bool { return seconds(m) <= 2 },
			func(m Mark) int64 { return -10*int64(m.Revision) - seconds(m) })
		var want Moment
		if last != nil && last.Revision != 3 {
			want.Mark = *last
			want.Exact = slices.ContainsFunc(marks,
				func(m Mark) bool { return m.Revision == last.Revision && seconds(m) >= 2 })
			if !want.Exact {
				want.Next = extreme(marks,
					func(m Mark) bool { return seconds(m) > 2 && m.Revision > last.Revision },
					func(m Mark) int64 { return 10*seconds(m) + int64(m.Revision) })
			}
			if !want.Exact && (want.Next == nil || last.Revision < 3 && want.Next.Revision > 3) {
				want = Moment{}
			}
		}
		if diff := cmp.Diff(want, got); diff != "" || (err == nil) != (want.Revision > 0) {
			t.Fatalf("seed %d, %v: %v\n%s", seed, marks, err, diff)
		} else if err == nil {
			continue
		}
		before := extreme(marks, func(m Mark) bool { return m.Revision != 3 && seconds(m) <= 2 },
			func(m Mark) int64 { return -10*seconds(m) - int64(m.Revision) })
		after := extreme(marks, func(m Mark) bool { return m.Revision != 3 && seconds(m) > 2 }, seconds)
		if want := refusalBetween(before, after); !strings.HasSuffix(withHint(err), want) {
			t.Fatalf("seed %d, %v:\ngot  %s\nwant %s", seed, marks, withHint(err), want)
		}
	}
}

func refusalBetween(before, after *Mark) string {
	const nearest = "; the nearest restore points: "
	flags := func(m *Mark) string {
		return fmt.Sprintf("--timeline %s --to-revision %d (seen %s)", line, m.Revision, stamp(m.Time))
	}
	switch {
	case before == nil && after == nil:
		return "nothing was recorded; " + noneHint.String()
	case before == nil:
		return "before the first restore point" + nearest + flags(after)
	case after == nil:
		return "after the last restore point" + nearest + flags(before)
	}
	return "nothing was recorded then" + nearest + flags(before) + ", or " + flags(after)
}

func TestAmbiguousText(t *testing.T) {
	both := []Mark{{other, 10, epoch, MarkSampled}, {line, 20, epoch, MarkSampled}}
	_, err := ResolveTime(nil, both, object.Timeline{}, epoch, epoch)
	want := fmt.Sprintf("it was revision 10 of timeline %s, or revision 20 of timeline %s; "+
		"choose one: --timeline %s ", other, line, line)
	if !strings.Contains(withHint(err), want) {
		t.Errorf("got  %s\nwant %s", withHint(err), want)
	}
}
