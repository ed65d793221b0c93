package changelog

import (
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// isLogged reports whether a timeline's change log has begun at a moment. Before, snapshots are all there is.
func isLogged(marks []Mark, m Moment) bool {
	return slices.ContainsFunc(marks, func(k Mark) bool { return k.isOfLog() && k.Revision <= m.Revision })
}

// isDated reports whether the marks of a timeline show that a moment's revision was the newest at a time.
func isDated(marks []Mark, m Moment, at time.Time) bool {
	var last time.Time // at which it was
	for _, k := range marks {
		if k.Revision == m.Revision && k.WasNewest() && k.Time.After(last) {
			last = k.Time
		}
	}
	return at.Sub(last) <= TimePrecision || slices.ContainsFunc(marks, func(k Mark) bool {
		return k.Kind == MarkNoted && k.Revision > m.Revision && k.Time.Sub(last) <= notedWithin
	})
}

// UndatedError refuses a time around which the changes have no trustworthy date. Its exit code is
// fail.Unsafe. To continue, name a revision instead.
type UndatedError struct {
	At       time.Time
	Timeline object.Timeline
	// Before had been written by that time, and After has all that may have been. Both are restore points.
	Before, After object.Revision
	// Gap means that the revisions between them are not all restore points.
	Gap bool
}

func (e *UndatedError) Error() string {
	why := "has no certain revision: no recorder dated the changes around it, or its clock was wrong"
	if e.Gap {
		why = "lies in a gap: nothing was recorded then"
	}
	return fmt.Sprintf("%s %s; it is between revisions %d and %d", stamp(e.At), why, e.Before, e.After)
}

// Changes returns the command that shows what has changed between the two revisions.
func (e *UndatedError) Changes() hint.Text {
	if e.Gap {
		return hint.F("{steward keys diff --keys-only --from-timeline %s --from-revision %d --timeline %[1]s --to-revision %[3]d}",
			e.Timeline.String(), e.Before, e.After)
	}
	return hint.F("{steward keys history --prefix --keys-only --timeline %s --from-revision %d --to-revision %d}",
		e.Timeline.String(), e.Before+1, e.After)
}

// nextDated returns the first revision after a moment that a mark shows as the newest.
func nextDated(marks []Mark, m Moment) object.Revision {
	first := Mark{Revision: object.RevisionMax, Kind: MarkSampled}
	for _, k := range marks {
		if k.Revision > m.Revision && k.Revision < first.Revision && k.WasNewest() {
			first = k
		}
	}
	next := first.Revision
	for _, k := range marks { // a catch-up can have several MarkNoted marks
		if first.Kind == MarkNoted && k.Kind == MarkNoted && k.Time.Sub(first.Time) <= TimePrecision {
			next = max(next, k.Revision)
		}
	}
	return next
}

// undated refuses a time that follows the mark of a moment. It returns nil if no later revision is stored.
func undated(ws []Window, marks []Mark, m Moment, at time.Time) error {
	next := nextDated(marks, m)
	e := &UndatedError{At: at, Timeline: m.Timeline, Before: m.Revision}
	for _, w := range ws { // in order
		if w.Timeline == m.Timeline && w.To >= m.Revision && e.After < next {
			e.After, e.Gap = max(w.From, min(w.To, next)), w.From > m.Revision
		}
	}
	if e.After == e.Before {
		return nil
	}
	return fail.Refused(e, hint.F("name revision %d or %d instead of the time; to see the changes between them: %s",
		e.Before, e.After, e.Changes()))
}
