package point

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// byTime resolves a time to the last revision at or before it.
func (l *locator) byTime(ctx context.Context) (*Located, error) {
	if len(l.wellDated()) < len(l.preferred()) { // a part of a fold may be misdated
		if err := l.unfold(ctx, repo.EveryFold); err != nil {
			return nil, err
		}
	}
	if err := l.unfoldNear(ctx, l.point.Time); err != nil {
		return nil, err
	}
	marks := l.nameMarks()
	if !l.outside(marks) {
		more, err := l.segmentMarks(ctx)
		if err != nil {
			return nil, err
		}
		marks = append(marks, more...)
	}
	m, err := changelog.ResolveTime(l.windows, marks, l.point.Timeline, l.point.Time, l.Now)
	if e, ok := errors.AsType[*changelog.UndatedError](err); ok && l.point.OrEarlier && !e.Gap {
		l.notes = append(l.notes, fmt.Sprintf("%v, and the first is used", e))
		return l.cover(ctx, e.Timeline, e.Before)
	}
	if err != nil && l.lost != nil {
		return nil, l.lost
	}
	if err != nil {
		return nil, l.explainRecent(marks, err)
	}
	out, err := l.coverMoment(ctx, m)
	if err != nil {
		return nil, err
	}
	out.At, out.Moment = m.Time, &m
	return out, nil
}

// nameMarks returns the times that are known from manifests, recorders' marks and names of segments. A
// segment's name has the time at which it was closed in milliseconds, rounded down.
func (l *locator) nameMarks() []changelog.Mark {
	var marks []changelog.Mark
	add := func(kind changelog.MarkKind, t object.Timeline, rev object.Revision, at time.Time) {
		marks = append(marks, changelog.Mark{Timeline: t, Revision: rev, Time: at, Kind: kind})
	}
	for _, s := range l.snaps {
		kind, at := changelog.MarkSampled, seenAt(l.manifests[s.ID])
		if at.Sub(s.Time()) > changelog.TimePrecision {
			kind = changelog.MarkStreamed // its stream was long, or its clock ahead of the store's
		}
		add(kind, s.Timeline, s.Revision, at)
	}
	var line object.Timeline
	for _, s := range l.wellDated() {
		closed := s.ID.Time().Add(time.Millisecond)
		if s.Timeline != line { // here the log begins
			line = s.Timeline
			add(changelog.MarkClosed, line, s.First-1, closed)
		}
		add(changelog.MarkClosed, line, s.Last, closed)
	}
	for _, rec := range l.recorded {
		if !rec.Time.IsZero() {
			add(changelog.MarkSampled, rec.Timeline, rec.Through, rec.Time)
		}
	}
	return marks
}

func (l *locator) wellDated() []object.Segment {
	return changelog.WellDated(l.preferred(), l.point.Time)
}

// outsideBy is longer than a segment stays open: an earlier time is refused without a download.
const outsideBy = time.Hour

// outside reports whether the time is certainly before or after everything recorded.
func (l *locator) outside(marks []changelog.Mark) bool {
	byTime := func(a, b changelog.Mark) int { return a.Time.Compare(b.Time) }
	return len(marks) == 0 || l.point.Time.After(slices.MaxFunc(marks, byTime).Time) ||
		l.point.Time.Before(slices.MinFunc(marks, byTime).Time.Add(-outsideBy))
}

// nearMax bounds the segments on either side of a time that are read to find the end of a catch-up.
const nearMax = 16 * changelog.NearDefault

// segmentMarks reads the time marks of the segments near the time. If some are unreadable, it tries again
// without them. It reads more if the recorder was behind, and so has marked the time in a later segment.
func (l *locator) segmentMarks(ctx context.Context) ([]changelog.Mark, error) {
	for near := changelog.NearDefault; ; near *= 4 {
		dated := l.wellDated()
		segs := changelog.SegmentsNear(dated, l.point.Time, near)
		all, bad, err := l.readMarks(ctx, segs)
		if err != nil {
			return nil, err
		}
		isBehind := func(s object.Segment) bool {
			return s.ID.Time().After(l.point.Time) && !hasKey(segs, s.Key) &&
				!slices.ContainsFunc(all, func(m changelog.Mark) bool {
					return m.Timeline == s.Timeline && m.Time.After(l.point.Time)
				})
		}
		if len(bad) == 0 && (near >= nearMax || !slices.ContainsFunc(lastOfEach(dated), isBehind)) {
			return all, nil
		}
		if err := l.unfold(ctx, repo.EveryFold); err != nil { // the search widens
			return nil, err
		}
		before := l.windows
		l.leaveOut(bad)
		spared := slices.EqualFunc(before, l.windows,
			func(a, b changelog.Window) bool { return a.From == b.From && a.To == b.To })
		for _, s := range segs {
			if why := bad[s.Key]; why != nil && spared {
				l.notes = append(l.notes,
					fmt.Sprintf("segment %s cannot be read (%v); it is not needed", s.Key, why))
				break
			} else if why != nil && l.lost == nil {
				l.lost = WantingSegment(ctx, why)
			}
		}
	}
}

// lastOfEach returns the last of some sorted segments on each timeline.
func lastOfEach(segs []object.Segment) []object.Segment {
	segs = slices.Clone(segs)
	slices.Reverse(segs)
	return slices.CompactFunc(segs, func(a, b object.Segment) bool { return a.Timeline == b.Timeline })
}

// readMarks returns the time marks of sorted segments, and the problems of the unreadable ones. Where two
// overlap, the second recorder has read those revisions late.
func (l *locator) readMarks(ctx context.Context, segs []object.Segment,
) (all []changelog.Mark, bad map[string]error, _ error) {
	if err := requireIdentity(segs, l.Identities); err != nil {
		return nil, nil, err
	}
	bad = map[string]error{}
	read := map[object.Timeline]object.Revision{}
	for _, s := range segs {
		marks, err := rebuild.Marks(ctx, rebuild.FromRepo(l.repo, []object.Segment{s}, l.Identities))
		if _, about := damage.Of(ctx, err); about {
			bad[s.Key] = err
			continue
		}
		if err != nil {
			return nil, nil, WantingSegment(ctx, err)
		}
		isLate := func(m changelog.Mark) bool {
			return m.Kind == changelog.MarkNoted && m.Revision < read[s.Timeline]
		}
		all = append(all, slices.DeleteFunc(marks, isLate)...)
		read[s.Timeline] = max(read[s.Timeline], s.Last)
	}
	return all, bad, nil
}

// preferred returns, for the timelines in question, the segments that the store received first; see
// changelog.PreferOldest.
func (l *locator) preferred() (all []object.Segment) {
	last := object.Timeline{}
	for _, w := range l.windows { // by timeline
		if w.Timeline != last {
			last = w.Timeline
			first, _ := changelog.PreferOldest(l.catalog.SegmentsOf(last))
			all = append(all, first...)
		}
	}
	return all
}

// leaveOut removes segments from the search.
func (l *locator) leaveOut(bad map[string]error) {
	l.catalog = l.catalog.WithoutSegments(func(s object.Segment) bool { return bad[s.Key] != nil })
	l.windows = changelog.Windows(l.snaps, l.catalog.Segments)
}

// coverMoment is cover for a time. Users, roles and alarms change without a revision, so a snapshot from
// after that time is the last resort, even if it has the very revision.
func (l *locator) coverMoment(ctx context.Context, m changelog.Moment) (*Located, error) {
	nearest, err := l.cover(ctx, m.Timeline, m.Revision)
	if err != nil || !nearest.Snapshot.ID.Time().After(l.point.Time) {
		return nearest, err
	}
	all := l.snaps
	earlier := slices.DeleteFunc(slices.Clone(all),
		func(s changelog.Snapshot) bool { return s.ID.Time().After(l.point.Time) })
	if !l.servesMoment(ctx, earlier, m) {
		nearest.Notes = append(nearest.Notes, fmt.Sprintf(
			"no earlier backup leads to that time: users and roles are those of %s",
			term.Time(nearest.Snapshot.ID.Time())))
		return nearest, nil
	}
	l.snaps = earlier
	out, err := l.cover(ctx, m.Timeline, m.Revision)
	l.snaps = all
	if err != nil {
		return nil, err
	}
	out.snaps = all // for the hints after damage
	return out, nil
}

// servesMoment reports whether the snapshots lead to a moment without anything that failed a verification.
// Results that cannot be read count as none: the objects are checked when they are used.
func (l *locator) servesMoment(ctx context.Context, snaps []changelog.Snapshot, m changelog.Moment) bool {
	p, err := changelog.Cover(snaps, l.catalog.Segments, m.Timeline, m.Revision)
	if err != nil {
		return false
	}
	check, checked, _ := l.repo.Marks().Verification(ctx, p.Snapshot.ID)
	ranges, _ := l.repo.Marks().VerifiedRanges(ctx, m.Timeline)
	return (!checked || check.OK) && !slices.ContainsFunc(ranges, func(r coord.VerifiedRange) bool {
		return !r.OK && r.Last > p.Snapshot.Revision && r.First <= m.Revision
	})
}

// ErrNotYet is wrapped in the refusal of a time that a recorder is about to cover.
var ErrNotYet = errors.New("a recorder can take a minute to confirm that nothing has changed")

// explainRecent adds ErrNotYet if the time follows everything known, and a recorder seems to be at work.
func (l *locator) explainRecent(known []changelog.Mark, refusal error) error {
	follows := func(m changelog.Mark) bool { return m.WasNewest() && !m.Time.Before(l.point.Time) }
	// The marks lack the segments of a timeline that has no snapshot yet.
	signs := append(closingTimes(l.catalog.Segments), known...)
	atWork := func(m coord.Recorded) bool {
		return m.Ended == "" && l.Now.Sub(lastSeen(m, signs)) < timeline.LiveGrace &&
			(l.point.Timeline == m.Timeline || l.point.Timeline == object.Timeline{})
	}
	_, isUndated := errors.AsType[*changelog.UndatedError](refusal)
	if isUndated || slices.ContainsFunc(known, follows) || !slices.ContainsFunc(l.recorded, atWork) {
		return refusal
	}
	return fail.Refused(fmt.Errorf("%w; %w", refusal, ErrNotYet),
		hint.F("%s; or wait a minute, and pass the time %s", fail.AdviceOf(refusal), formatTime(l.point.Time)))
}

func closingTimes(segs []object.Segment) (all []changelog.Mark) {
	for _, s := range segs {
		all = append(all, changelog.Mark{Timeline: s.Timeline, Time: s.Time()})
	}
	return all
}

// lastSeen returns the latest time on a mark's timeline. The first mark of a recorder may have none.
func lastSeen(of coord.Recorded, known []changelog.Mark) time.Time {
	at := of.Time
	for _, m := range known {
		if m.Timeline == of.Timeline && m.Time.After(at) {
			at = m.Time
		}
	}
	return at
}

// MayBeEarlier reports whether later changes may have come before AsOf, which is then only an upper bound.
func (l *Located) MayBeEarlier() bool { return l.At.IsZero() && l.Revision < l.Top }

// date returns AsOf, from names and marks alone.
func (l *Located) date(p Point, recorded []coord.Recorded) time.Time {
	if timeline.IsImport(l.Snapshot) && l.Revision <= l.Snapshot.Database.Revision {
		return time.Time{}
	}
	at := l.At
	if at.IsZero() {
		at = seenAt(l.Snapshot)
		i := slices.IndexFunc(l.segments, func(s object.Segment) bool { return s.Holds(l.Revision) })
		if i >= 0 {
			at = l.segments[i].Time()
		}
	}
	for _, m := range recorded {
		if p.isNewest() && m.Timeline == l.Timeline && m.Through == l.Revision && m.Time.After(at) {
			at = m.Time
		}
	}
	return at
}
