package point

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Settle compares overlapping segments that lead to the point. It replaces unreadable ones if it can. Of two
// that contradict each other, it uses the one that the store received first, with a note. The snapshot never
// changes: the restored cluster's identity and the commands for the other hosts depend on it. Forward calls
// it too; it works once.
func (l *Located) Settle(ctx context.Context) error {
	if l.settled || len(l.Segments) == 0 {
		return nil
	}
	c := segmentChoice{
		reader: l.reader, base: l.Snapshot.Database.Revision, target: l.Revision, all: l.segments,
		chosen: l.Segments, choose: l.coverFrom,
	}
	err := c.settleOverlaps(ctx)
	l.segments = c.all
	if err != nil {
		return l.hintDetour(err)
	}
	l.settled, l.Segments, l.disputes = true, c.chosen, c.disputes
	l.Notes = append(append(l.Notes, c.notes...), notesOf(c.disputes)...)
	return nil
}

// coverFrom returns the segments that lead from the point's snapshot to its revision; false if some are
// missing.
func (l *Located) coverFrom(segs []object.Segment) ([]object.Segment, bool) {
	m := l.Snapshot
	return coverBetween(changelog.Snapshot{
		Entry:   repo.Entry{Timeline: m.Timeline, Revision: m.Database.Revision, ID: m.ID},
		Compact: m.Database.CompactRevision,
	}, segs, l.Revision)
}

// coverBetween returns the segments that lead from a snapshot to a revision, and that the store received
// first.
func coverBetween(from changelog.Snapshot, segs []object.Segment, to object.Revision) ([]object.Segment, bool) {
	first, _ := changelog.PreferOldest(segs)
	p, err := changelog.Cover([]changelog.Snapshot{from}, first, from.Timeline, to)
	return p.Segments, err == nil
}

// hintDetour adds an alternative to an error about one segment, if there is one: another snapshot, which a
// person must choose.
func (l *Located) hintDetour(err error) error {
	var at *rebuild.SegmentError
	if !errors.As(err, &at) || fail.ExitCode(err) != fail.Wanting {
		return err
	}
	rest := slices.DeleteFunc(slices.Clone(l.segments),
		func(s object.Segment) bool { return s.Key == at.Segment || s.Fold != nil && s.Holds(at.Revision) })
	p, none := changelog.Cover(l.snaps, rest, l.Timeline, l.Revision)
	if none != nil || p.Snapshot.ID == l.Snapshot.ID {
		return err
	}
	return fail.New(fail.Wanting, err,
		hint.F("--id %s --to-revision %d does without it: it starts from snapshot %s, revision %d, with its users and roles; or %s",
			p.Snapshot.ID, l.Revision, p.Snapshot.ID, p.Snapshot.Revision, fail.AdviceOf(err)))
}

// behindTried is how many segments after a point are read at most to find readable ones.
const behindTried = 16

// settleBehind keeps the first readable segments after the point. Their information about leases is optional:
// damage there must not block earlier restore points.
func (l *Located) settleBehind(ctx context.Context) error {
	first, _ := changelog.PreferOldest(l.segments)
	l.Behind = nil
	tried := 0
	for _, s := range first {
		if s.First <= l.Revision {
			continue
		}
		if tried++; tried > behindTried || len(l.Behind) == behindMax {
			return nil
		}
		read := overlapRead{segment: s}
		problem, err := segmentProblem(ctx, read.hashParts(ctx, l.reader))
		if err != nil {
			return err
		}
		if problem == nil {
			l.Behind = append(l.Behind, s)
		}
	}
	return nil
}
