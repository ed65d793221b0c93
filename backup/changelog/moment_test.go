package changelog

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

func at(seconds int) time.Time { return epoch.Add(time.Duration(seconds) * time.Second) }

// mark is that of a snapshot.
func mark(r object.Revision, seconds int) Mark {
	return Mark{Timeline: line, Revision: r, Time: at(seconds), Kind: MarkSampled}
}

// TestCatchUpOfManyMarks: a recorder up to 0.7.0 has dated each batch of its catch-up by its arrival.
func TestCatchUpOfManyMarks(t *testing.T) {
	marks := []Mark{
		{line, 100, at(0), MarkNoted},
		{line, 120, at(60), MarkNoted},
		{line, 140, at(60).Add(100 * time.Millisecond), MarkNoted},
		{line, 150, at(70), MarkNoted},
	}
	_, err := ResolveTime([]Window{{Timeline: line, From: 100, To: 150}}, marks, line, at(30), at(100))
	if e, ok := errors.AsType[*UndatedError](err); !ok || e.Before != 100 || e.After != 140 {
		t.Errorf("got %v, want a time between revisions 100 and 140", err)
	}
}

// TestResolve: each moment of a history with a pause, a gap and a second timeline.
func TestResolve(t *testing.T) {
	ws := []Window{
		{Timeline: line, From: 100, To: 150},
		{Timeline: line, From: 200, To: 300},
		{Timeline: other, From: 120, To: 180},
	}
	marks := []Mark{
		// nothing happened from 10 to 40
		mark(100, 0), mark(120, 10), mark(120, 40), mark(140, 50), mark(150, 60),
		// the last is an overlap that was recorded late
		mark(200, 100), mark(250, 110), mark(250, 110), mark(300, 120), mark(130, 130),
		{other, 120, at(200), MarkSampled},
		{other, 180, at(300), MarkSampled},
	}
	now := at(1000)
	for _, c := range []struct {
		seconds int
		want    object.Revision
		line    object.Timeline
		exact   bool
		next    object.Revision
		refused string // a part of the error or of its hint
	}{
		{-1, 0, line, false, 0, "before the first restore point|--to-revision 100"},
		{0, 100, line, true, 0, ""},
		{5, 100, line, false, 120, ""},
		{10, 120, line, true, 0, ""},
		{30, 120, line, true, 0, ""},
		{45, 120, line, false, 140, ""},
		{60, 150, line, true, 0, ""},
		{
			80, 0, line, false, 0,
			"nothing was recorded|--to-revision 150 (seen 2026-01-02T03:05:05Z), or --timeline " +
				"0000000000000007-1 --to-revision 200",
		},
		{105, 200, line, false, 250, ""},
		{119, 250, line, false, 300, ""},
		{120, 300, line, true, 0, ""},
		{150, 0, line, false, 0, "nothing was recorded|--timeline 0000000000000007-2 --to-revision 120"},
		{250, 120, other, false, 180, ""},
		{300, 180, other, true, 0, ""},
		{301, 0, other, false, 0, "after the last restore point|--to-revision 180"},
		{1001, 0, other, false, 0, "is in the future|--to-time"},
	} {
		m, err := ResolveTime(ws, marks, object.Timeline{}, at(c.seconds), now)
		if c.refused != "" {
			text, hint, _ := strings.Cut(c.refused, "|")
			if err == nil || !strings.Contains(err.Error(), text) ||
				!strings.Contains(fail.AdviceOf(err).String(), hint) {
				t.Errorf("%d s: got %+v, %v, hint %q; want refused with %q", c.seconds, m, err,
					fail.AdviceOf(err).String(), c.refused)
			}
			continue
		}
		if err != nil || m.Revision != c.want || m.Timeline != c.line || m.Exact != c.exact ||
			(m.Next == nil) != (c.next == 0) || m.Next != nil && m.Next.Revision != c.next {
			t.Errorf("%d s: got %+v (%v), want %+v", c.seconds, m, err, c)
		}
	}
}

// TestAmbiguous: if two timelines were recorded at a time, the user must choose one.
func TestAmbiguous(t *testing.T) {
	ws := []Window{{Timeline: line, From: 1, To: 50}, {Timeline: other, From: 1, To: 50}}
	marks := []Mark{
		mark(10, 0), mark(20, 100), {other, 5, at(50), MarkSampled}, {other, 9, at(150), MarkSampled},
	}
	_, err := ResolveTime(ws, marks, object.Timeline{}, at(70), at(1000))
	if err == nil || fail.ExitCode(err) != fail.Unsafe ||
		!strings.Contains(err.Error(),
			"revision 10 of timeline 0000000000000007-1, or revision 5 of timeline 0000000000000007-2") {
		t.Errorf("got %v, want ambiguous", err)
	}
	m, err := ResolveTime(ws, marks, other, at(70), at(1000))
	if err != nil || m.Revision != 5 {
		t.Errorf("got %+v (%v), want revision 5", m, err)
	}
	if _, err := ResolveTime(ws, nil, other, at(70), at(1000)); err == nil ||
		!strings.Contains(err.Error(), "nothing was recorded") {
		t.Errorf("without marks: got %v", err)
	}
}

// TestResolveRandom: with one recorder's marks, the resolved revision was seen by that time and the next one
// was not.
func TestResolveRandom(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		ws := []Window{{Timeline: line, From: 1, To: 1 << 20}}
		var marks []Mark
		rev, sec := object.Revision(1), 0
		for range 2 + rng.IntN(50) {
			marks = append(marks, mark(rev, sec))
			rev += object.Revision(rng.IntN(5))
			sec += rng.IntN(10)
		}
		sorted := append([]Mark(nil), marks...)
		rng.Shuffle(len(marks), func(i, j int) { marks[i], marks[j] = marks[j], marks[i] })
		ask := rng.IntN(sorted[len(sorted)-1].Time.Second() + 1)
		got, err := ResolveTime(ws, marks, object.Timeline{}, at(ask), at(1000000))
		var want object.Revision
		last := sorted[0].Time
		for _, m := range sorted {
			if !m.Time.After(at(ask)) {
				want = m.Revision
			}
			last = m.Time
		}
		if at(ask).After(last) {
			if err == nil {
				t.Fatalf("%d s is after the last mark, got %+v", ask, got)
			}
			continue
		}
		if err != nil || got.Revision != want {
			t.Fatalf("%d s: got %+v (%v), want revision %d of %v", ask, got, err, want, sorted)
		}
	}
}

// TestNear checks the segments on both sides of a time, for each timeline.
func TestNear(t *testing.T) {
	var segs []object.Segment
	for i := range 100 {
		s := seg(object.Revision(10*i+1), object.Revision(10*i+10))
		s.ID = object.NewSnapshotID(at(i * 10))
		segs = append(segs, s)
	}
	got := SegmentsNear(segs, at(505), NearDefault)
	if len(got) != 2*NearDefault || got[NearDefault-1].ID.Time() != at(500) ||
		got[NearDefault].ID.Time() != at(510) {
		t.Errorf("got %d segments from %v", len(got), got[0].ID.Time())
	}
	if len(SegmentsNear(segs, at(-100), NearDefault)) != NearDefault ||
		len(SegmentsNear(segs, at(10000), NearDefault)) != NearDefault ||
		len(SegmentsNear(nil, at(0), NearDefault)) != 0 {
		t.Error("the ends")
	}
}
