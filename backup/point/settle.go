package point

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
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
func coverBetween(from changelog.Snapshot, segs []object.Segment, to object.Revision,
) ([]object.Segment, bool) {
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

// segmentChoice is the set of segments from which the revisions above base up to target are read, and others
// that contain some of them. Overlapping segments may be damaged or contradict each other: both is detected
// before any is used.
type segmentChoice struct {
	reader
	base, target object.Revision
	all          []object.Segment // of the timeline
	chosen       []object.Segment // of all
	// choose chooses among the remaining ones; false if they lack a revision.
	choose   func(rest []object.Segment) ([]object.Segment, bool)
	notes    []string
	opened   map[string]bool // by key, whether it is a segment at all
	disputes []dispute       // decided by age
}

// comparedFirst is how many unneeded segments are compared with the needed ones, the longest stored first. It
// grows by four whenever a chosen one is unreadable, so that useless objects are read at most once.
const comparedFirst = 500

// settleOverlaps compares the chosen segments with others that contain the same revisions. It replaces
// unreadable ones with a note, or fails if none can replace them. Of two that contradict each other, the one
// that the store received first counts.
func (c *segmentChoice) settleOverlaps(ctx context.Context) error {
	for compared := comparedFirst; ; compared *= 4 {
		others, more := c.others(compared)
		if compared == comparedFirst && len(others) == 0 && len(changelog.Overlaps(c.chosen)) == 0 {
			return nil
		}
		again, err := c.openAll(ctx, others)
		if err == nil && !again {
			again, err = c.compareAll(ctx, others)
		}
		if err != nil {
			return err
		}
		if again {
			continue
		}
		if more > 0 {
			c.notes = append(c.notes, hint.F("%s not compared with others that hold the same revisions; `{steward backup verify --all}` compares everything",
				term.Counted(more, "segment was", "segments were")).String())
		}
		return nil
	}
}

// others returns the segments that overlap the chosen ones, the longest stored first, and how many more there
// are.
func (c *segmentChoice) others(most int) (others []object.Segment, more int) {
	chosen := map[string]bool{}
	for _, s := range c.chosen {
		chosen[s.Key] = true
	}
	for _, s := range c.all {
		if !chosen[s.Key] && s.Last > c.base && s.First <= c.target {
			others = append(others, s)
		}
	}
	slices.SortFunc(others, changelog.ByAge)
	more = max(0, len(others)-most)
	return others[:len(others)-more], more
}

// openAll opens the chosen segments and the others, and drops those that are invalid. It reports whether a
// chosen one was among them.
func (c *segmentChoice) openAll(ctx context.Context, others []object.Segment) (again bool, err error) {
	if c.opened == nil {
		c.opened = map[string]bool{}
	}
	all := slices.DeleteFunc(append(slices.Clone(c.chosen), others...),
		func(s object.Segment) bool { return c.opened[s.Key] })
	single, folds := splitFolds(all)
	bad, err := c.unreadable(ctx, single)
	if err == nil {
		err = c.openFolds(ctx, folds)
	}
	if err != nil {
		return false, err
	}
	for _, s := range all {
		c.opened[s.Key] = bad[s.Key] == nil
	}
	if len(bad) == 0 {
		return false, nil
	}
	return c.dropBad(ctx, bad)
}

// unreadable opens segments and returns the problems of those that cannot be opened, by key. Its error is
// about the connection to them.
func (r reader) unreadable(ctx context.Context, segs []object.Segment) (map[string]error, error) {
	problems := make([]error, len(segs))
	err := Each(ctx, segs, func(ctx context.Context, i int, s object.Segment) error {
		seg, err := r.openSegment(ctx, s)
		if err == nil {
			err = seg.Close()
		}
		problems[i], err = segmentProblem(ctx, err)
		return err
	})
	if err != nil {
		return nil, err
	}
	bad := map[string]error{}
	for i, s := range segs {
		if problems[i] != nil {
			bad[s.Key] = problems[i]
		}
	}
	return bad, nil
}

func (r reader) openSegment(ctx context.Context, s object.Segment) (*changelog.Segment, error) {
	if s.Encrypted && len(r.identities) == 0 {
		return nil, damage.Errorf("it is encrypted, and no identity was given")
	}
	return changelog.OpenSegment(ctx, r.repo, s, r.identities)
}

// segmentProblem separates a segment's own problem from a failure to reach it.
func segmentProblem(ctx context.Context, err error) (problem, failure error) {
	var locked *age.NoIdentityMatchError
	if _, about := damage.Of(ctx, err); about || errors.As(err, &locked) {
		return err, nil
	}
	return nil, err
}

func hasKey(segs []object.Segment, key string) bool {
	return slices.ContainsFunc(segs, func(s object.Segment) bool { return s.Key == key })
}

// notedMax is how many unreadable segments are named.
const notedMax = 5

// dropBad removes unreadable segments, and reports whether a chosen one was among them.
func (c *segmentChoice) dropBad(ctx context.Context, bad map[string]error) (again bool, err error) {
	isBad := func(s object.Segment) bool { return bad[s.Key] != nil }
	rest := slices.DeleteFunc(slices.Clone(c.all), isBad)
	chosen := c.chosen
	if i := slices.IndexFunc(chosen, isBad); i >= 0 {
		if chosen, again = c.choose(rest); !again {
			c.all = rest
			s := c.chosen[i]
			return false, WantingSegment(ctx,
				&rebuild.SegmentError{Segment: s.Key, Revision: s.First, Err: bad[s.Key]})
		}
	}
	named := 0
	for _, s := range c.all {
		if !isBad(s) {
			continue
		}
		if named++; named > notedMax {
			continue
		}
		instead := "it is not needed"
		if hasKey(c.chosen, s.Key) {
			instead = "its revisions were read from other segments"
		}
		c.notes = append(c.notes,
			fmt.Sprintf("segment %s cannot be read (%v); %s", s.Key, bad[s.Key], instead))
	}
	if named > notedMax {
		c.notes = append(c.notes, fmt.Sprintf("%s cannot be read either",
			term.Counted(named-notedMax, "further segment", "further segments")))
	}
	c.all, c.chosen = rest, chosen
	return again, nil
}

// compareAll compares the revisions that the chosen segments and the others have in common. If two disagree,
// it drops the younger one. It reports whether that, or an unreadable segment, changed the choice.
func (c *segmentChoice) compareAll(ctx context.Context, others []object.Segment) (again bool, err error) {
	left := map[string]bool{}
	for _, s := range c.all {
		left[s.Key] = true
	}
	others = slices.DeleteFunc(others, func(s object.Segment) bool { return !left[s.Key] })
	o := newOverlaps(changelog.Overlaps(append(slices.Clone(c.chosen), others...)), c.base, c.target)
	if err := o.readAll(ctx, c.reader); err != nil {
		return false, err
	}
	bad := map[string]error{}
	for _, r := range o.reads {
		if r.err != nil {
			bad[r.segment.Key] = r.err
		}
	}
	if len(bad) > 0 {
		_, err := c.dropBad(ctx, bad)
		return true, err
	}
	found := o.disputes()
	if len(found) == 0 {
		return false, nil
	}
	for _, d := range found {
		if left[d.left.Key] && left[d.used.Key] {
			left[d.left.Key] = false
			c.disputes = append(c.disputes, d)
		}
	}
	c.all = slices.DeleteFunc(slices.Clone(c.all), func(s object.Segment) bool { return !left[s.Key] })
	ok := false
	if c.chosen, ok = c.choose(c.all); !ok {
		return false, found[0].undecided()
	}
	return true, nil
}
