package point

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// seenTimes tells when revisions of one timeline were seen: bounds from names and manifests, refined by the
// time marks of the segment that holds a revision.
type seenTimes struct {
	reader
	listed []object.Segment // with folds
	snaps  []*object.Manifest
	opened *object.Fold // the one whose members were listed last

	segments []object.Segment // in the order of their last revisions
	bounds   []seenBound      // in the order of their revisions
	left     int              // segments that may still be read

	of    string           // the segment that was read last
	marks []changelog.Mark // and its marks
}

// seenBound records that no later revision had been seen at `after`, and that this one had been at `by`. In
// seenTimes, `after` is the latest such time of this and all earlier revisions, and `by` the earliest one of
// this and all later ones.
type seenBound struct {
	revision  object.Revision
	after, by time.Time
}

// seenReads bounds the segments that one history reads for their time marks alone.
const seenReads = 500

func newSeenTimes(r reader, segs []object.Segment, snaps []*object.Manifest) *seenTimes {
	s := &seenTimes{reader: r, listed: segs, snaps: snaps, left: seenReads}
	s.setBounds(segs)
	return s
}

func (s *seenTimes) setBounds(segs []object.Segment) {
	s.segments, s.bounds = slices.Clone(segs), s.bounds[:0]
	slices.SortStableFunc(s.segments, func(a, b object.Segment) int { return cmp.Compare(a.Last, b.Last) })
	for _, seg := range segs {
		// IDs carry milliseconds, rounded down
		s.bounds = append(s.bounds, seenBound{seg.Last, seg.ID.Time(), seg.ID.Time().Add(time.Millisecond)})
	}
	for _, m := range s.snaps {
		s.bounds = append(s.bounds, seenBound{m.Database.Revision, m.ID.Time(), seenAt(m)})
	}
	slices.SortFunc(s.bounds, func(a, b seenBound) int { return cmp.Compare(a.revision, b.revision) })
	for i := 1; i < len(s.bounds); i++ {
		if before := s.bounds[i-1].after; before.After(s.bounds[i].after) {
			s.bounds[i].after = before
		}
	}
	for i := len(s.bounds) - 2; i >= 0; i-- {
		if next := s.bounds[i+1].by; next.Before(s.bounds[i].by) {
			s.bounds[i].by = next
		}
	}
}

// segmentWith returns the segment or the fold that has a revision.
func (s *seenTimes) segmentWith(rev object.Revision) (object.Segment, bool) {
	i, _ := slices.BinarySearchFunc(s.segments, rev,
		func(g object.Segment, r object.Revision) int { return cmp.Compare(g.Last, r) })
	if i == len(s.segments) || s.segments[i].First > rev {
		return object.Segment{}, false
	}
	return s.segments[i], true
}

// unfoldAt unfolds the fold with a revision, in place of the one before. If that fails, the bounds of the
// whole fold apply.
func (s *seenTimes) unfoldAt(ctx context.Context, rev object.Revision) {
	seg, _ := s.segmentWith(rev)
	if seg.Fold == nil || seg.Fold == s.opened {
		return
	}
	s.opened = seg.Fold
	segs, err := repo.Unfold(ctx, s.repo, s.listed, func(g object.Segment) bool { return g.Fold == s.opened })
	if err == nil {
		s.setBounds(segs)
	}
}

// whenSeen returns when a revision was seen, as closely as is known. Without a readable segment, the bounds
// remain.
func (s *seenTimes) whenSeen(ctx context.Context, rev object.Revision) rebuild.Time {
	s.unfoldAt(ctx, rev)
	var t rebuild.Time
	i, _ := slices.BinarySearchFunc(s.bounds, rev,
		func(b seenBound, r object.Revision) int { return cmp.Compare(b.revision, r) })
	if i < len(s.bounds) {
		t.By = s.bounds[i].by
	}
	if i > 0 {
		t.After = s.bounds[i-1].after
	}
	// Marks are in order. They take precedence over names, which may be from hosts with other clocks.
	for _, m := range s.marksAround(ctx, rev) {
		if m.Revision >= rev {
			t.By = m.Time
			break
		}
		t.After = m.Time
	}
	if !t.By.IsZero() && t.After.After(t.By) {
		t.After = time.Time{}
	}
	return t
}

// marksAround returns the time marks of the segment with a revision, if there is one and it is readable.
func (s *seenTimes) marksAround(ctx context.Context, rev object.Revision) []changelog.Mark {
	seg, ok := s.segmentWith(rev)
	if !ok || seg.Fold != nil {
		return nil
	}
	if seg.Key == s.of {
		return s.marks
	}
	if s.left == 0 || seg.Encrypted && len(s.identities) == 0 {
		return nil
	}
	s.left--
	marks, err := rebuild.Marks(ctx, rebuild.FromRepo(s.repo, []object.Segment{seg}, s.identities))
	if err != nil {
		marks = nil
	}
	s.of, s.marks = seg.Key, marks
	return marks
}
