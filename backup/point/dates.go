package point

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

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
