package changelog

import (
	"cmp"
	"maps"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// Window is a range of revisions of one timeline, each of which is a restore point.
type Window struct {
	Timeline object.Timeline `json:"timeline"`
	From     object.Revision `json:"from"`
	To       object.Revision `json:"to"`
	// Snapshots that lie in the window, oldest revision first.
	Snapshots []object.SnapshotID `json:"snapshots"`
	// Segments is how many segments lie in the window, and Bytes their size.
	Segments int   `json:"segments"`
	Bytes    int64 `json:"bytes"`
}

// Gap is a range of revisions between two windows of a timeline. It cannot be restored.
type Gap struct {
	Timeline object.Timeline `json:"timeline"`
	From     object.Revision `json:"from"`
	To       object.Revision `json:"to"`
}

// Windows returns the ranges in which any moment can be restored, by timeline and revision. Segments that no
// snapshot leads to are in none.
func Windows(snaps []Snapshot, segs []object.Segment) []Window {
	bySnap := groupBy(snaps, func(s Snapshot) object.Timeline { return s.Timeline })
	segs = object.Sorted(segs)
	var out []Window
	for _, t := range slices.SortedFunc(maps.Keys(bySnap), object.CompareTimelines) {
		out = append(out, windowsOf(onTimeline(t, bySnap[t], object.OnTimeline(segs, t)))...)
	}
	return out
}

func groupBy[T any](all []T, timeline func(T) object.Timeline) map[object.Timeline][]T {
	out := map[object.Timeline][]T{}
	for _, x := range all {
		out[timeline(x)] = append(out[timeline(x)], x)
	}
	return out
}

// windowsOf is Windows for one timeline, with both sorted.
func windowsOf(snaps []Snapshot, segs []object.Segment) []Window {
	spans := mergeSpans(segs)
	var out []Window
	// By their oldest revision, so that adjacent ones follow each other.
	byOldest := slices.Clone(snaps)
	slices.SortStableFunc(byOldest, func(a, b Snapshot) int { return cmp.Compare(a.oldest(), b.oldest()) })
	for _, s := range byOldest {
		from, to := s.oldest(), reachFrom(spans, s.Revision)
		if n := len(out); n > 0 && from <= out[n-1].To+1 {
			out[n-1].To = max(out[n-1].To, to)
			continue
		}
		out = append(out, Window{Timeline: s.Timeline, From: from, To: to})
	}
	for _, s := range snaps {
		if w := findWindow(out, s.Timeline, s.Revision, s.Revision); w != nil {
			w.Snapshots = append(w.Snapshots, s.ID)
		}
	}
	for _, s := range segs {
		if w := findWindow(out, s.Timeline, s.First, s.Last); w != nil {
			w.Segments += repo.CountSegments(s)
			w.Bytes += s.Size
		}
	}
	return out
}

// findWindow returns the first window with a revision of a range, or nil. Windows are in order, and no
// segment lies in two: what touches a window belongs to it.
func findWindow(ws []Window, t object.Timeline, first, last object.Revision) *Window {
	i, _ := slices.BinarySearchFunc(ws, first, func(w Window, first object.Revision) int {
		return cmp.Or(object.CompareTimelines(w.Timeline, t), cmp.Compare(w.To, first))
	})
	if i == len(ws) || ws[i].Timeline != t || ws[i].From > last {
		return nil
	}
	return &ws[i]
}

// BeginsWindow reports whether a segment has the first revision of a window.
func BeginsWindow(ws []Window, s object.Segment) bool {
	w := findWindow(ws, s.Timeline, s.First, s.Last)
	return w != nil && s.Holds(w.From)
}

// Gaps returns the ranges between the windows of each timeline.
func Gaps(ws []Window) []Gap {
	var out []Gap
	for i := 1; i < len(ws); i++ {
		if ws[i].Timeline == ws[i-1].Timeline {
			out = append(out, Gap{ws[i].Timeline, ws[i-1].To + 1, ws[i].From - 1})
		}
	}
	return out
}

// Orphans returns the segments that cannot be used, since neither a snapshot nor a chain of segments from one
// reaches them.
func Orphans(snaps []Snapshot, segs []object.Segment) []object.Segment {
	ws := Windows(snaps, segs)
	var out []object.Segment
	for _, s := range segs {
		if findWindow(ws, s.Timeline, s.First, s.Last) == nil {
			out = append(out, s)
		}
	}
	return out
}

// WindowsHolding returns the windows with a revision: more than one if it exists on several timelines.
func WindowsHolding(ws []Window, r object.Revision) []Window {
	var out []Window
	for _, w := range ws {
		if w.From <= r && r <= w.To {
			out = append(out, w)
		}
	}
	return out
}
