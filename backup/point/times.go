package point

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changes/cover"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/fold"
	"etcd-steward/backup/repo/object"
)

// byTime resolves a time to the last revision at or before it.
func (l *locator) byTime(ctx context.Context) (*Located, error) {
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
	m, err := cover.Resolve(l.windows, marks, l.point.Timeline, l.point.Time, l.Now)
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
// segment's last revision was the newest one that its recorder had seen when it closed the segment. The name
// has that time in milliseconds, rounded down.
func (l *locator) nameMarks() []cover.Mark {
	var marks []cover.Mark
	add := func(t object.Timeline, rev object.Revision, at time.Time) {
		marks = append(marks, cover.Mark{Timeline: t, Revision: rev, Time: at})
	}
	for _, m := range l.manifests {
		add(m.Timeline, m.Database.Revision, seenAt(m))
	}
	for _, s := range l.catalog.Segments {
		add(s.Timeline, s.Last, s.ID.Time().Add(time.Millisecond))
	}
	for _, rec := range l.recorded {
		if !rec.Time.IsZero() {
			add(rec.Timeline, rec.Through, rec.Time)
		}
	}
	return marks
}

// outsideBy is longer than a segment stays open: an earlier time is refused without a download.
const outsideBy = time.Hour

// outside reports whether the time is certainly before or after everything recorded.
func (l *locator) outside(marks []cover.Mark) bool {
	byTime := func(a, b cover.Mark) int { return a.Time.Compare(b.Time) }
	return len(marks) == 0 || l.point.Time.After(slices.MaxFunc(marks, byTime).Time) ||
		l.point.Time.Before(slices.MinFunc(marks, byTime).Time.Add(-outsideBy))
}

// segmentMarks reads the time marks of the segments near the time. If some are unreadable, it tries again
// without them.
func (l *locator) segmentMarks(ctx context.Context) ([]cover.Mark, error) {
	for near := cover.NearDefault; ; near *= 4 {
		segs := cover.Near(l.preferred(), l.point.Time, near)
		if err := requireIdentity(segs, l.Identities); err != nil {
			return nil, err
		}
		var all []cover.Mark
		bad := map[string]error{}
		for _, s := range segs {
			marks, err := rebuild.Marks(ctx, rebuild.FromRepo(l.repo, []object.Segment{s}, l.Identities))
			if _, about := damage.Of(ctx, err); about {
				bad[s.Key] = err
				continue
			}
			if err != nil {
				return nil, WantingSegment(ctx, err)
			}
			all = append(all, marks...)
		}
		if len(bad) == 0 {
			return all, nil
		}
		if err := l.unfold(ctx, fold.Every); err != nil { // the search widens
			return nil, err
		}
		before := l.windows
		l.leaveOut(bad)
		spared := slices.EqualFunc(before, l.windows,
			func(a, b cover.Window) bool { return a.From == b.From && a.To == b.To })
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

// preferred returns, for the timelines in question, the segments that the store received first; see
// cover.Prefer.
func (l *locator) preferred() (all []object.Segment) {
	last := object.Timeline{}
	for _, w := range l.windows { // by timeline
		if w.Timeline != last {
			last = w.Timeline
			first, _ := cover.Prefer(l.catalog.SegmentsOf(last))
			all = append(all, first...)
		}
	}
	return all
}

// leaveOut removes segments from the search.
func (l *locator) leaveOut(bad map[string]error) {
	l.catalog = l.catalog.WithoutSegments(func(s object.Segment) bool { return bad[s.Key] != nil })
	l.windows = cover.Windows(l.snaps, l.catalog.Segments)
}
