package changelog

import (
	"cmp"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// Snapshot is a full snapshot to build on.
type Snapshot struct {
	repo.Entry
	// Compact is the revision below which its history is gone; UnknownCompact if its manifest was not read. A
	// snapshot also gives the revisions between Compact and its own: newer records are removed (a rewind).
	Compact object.Revision
}

// UnknownCompact is the Compact of a snapshot whose manifest was not read. It cannot be rewound.
const UnknownCompact object.Revision = -1

// oldest returns the first revision that the snapshot alone gives.
func (s Snapshot) oldest() object.Revision {
	if s.Compact == UnknownCompact {
		return s.Revision
	}
	return max(1, min(s.Compact, s.Revision))
}

// SnapshotsOf returns a catalog's complete snapshots. None can be rewound, as only names are known.
func SnapshotsOf(c *repo.Catalog) []Snapshot {
	var out []Snapshot
	for _, e := range c.Backups() {
		out = append(out, Snapshot{Entry: e, Compact: UnknownCompact})
	}
	return out
}

// span is a range of revisions, both ends included.
type span struct{ from, to object.Revision }

// mergeSpans merges segments, in the order of object.SortSegments and of one timeline, into ranges without a
// hole.
func mergeSpans(segs []object.Segment) []span {
	var out []span
	for _, s := range segs {
		if n := len(out); n > 0 && s.First <= out[n-1].to+1 {
			out[n-1].to = max(out[n-1].to, s.Last)
			continue
		}
		out = append(out, span{s.First, s.Last})
	}
	return out
}

// reachFrom returns how far a snapshot of revision r can be taken forward with the spans.
func reachFrom(spans []span, r object.Revision) object.Revision {
	// The last span that begins at or before r+1: those before it end earlier.
	i, _ := slices.BinarySearchFunc(spans, r+2,
		func(s span, at object.Revision) int { return cmp.Compare(s.from, at) })
	if i == 0 {
		return r
	}
	return max(r, spans[i-1].to)
}

// Reach returns a function that says how far a snapshot of a revision can be taken forward with segments of
// one timeline.
func Reach(segs []object.Segment) func(object.Revision) object.Revision {
	spans := mergeSpans(object.Sorted(segs))
	return func(r object.Revision) object.Revision { return reachFrom(spans, r) }
}

// onTimeline returns the snapshots and the segments of one timeline, sorted. The segments can be those
// of the caller.
func onTimeline(t object.Timeline, snaps []Snapshot, segs []object.Segment) ([]Snapshot, []object.Segment) {
	snaps = slices.DeleteFunc(slices.Clone(snaps), func(s Snapshot) bool { return s.Timeline != t })
	slices.SortFunc(snaps, func(a, b Snapshot) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.ID, b.ID))
	})
	return snaps, object.OnTimeline(object.Sorted(segs), t)
}

// Overlaps returns pairs of segments that share revisions: each segment with the one before it that reaches
// furthest. If all pairs agree (Agree), no two segments of a chain disagree.
func Overlaps(segs []object.Segment) [][2]object.Segment {
	segs = object.Sorted(segs)
	var out [][2]object.Segment
	furthest := 0
	for i := 1; i < len(segs); i++ {
		same := segs[i].Timeline == segs[furthest].Timeline
		if same && segs[i].First <= segs[furthest].Last {
			out = append(out, [2]object.Segment{segs[furthest], segs[i]})
		}
		if !same || segs[i].Last > segs[furthest].Last {
			furthest = i
		}
	}
	return out
}
