package changelog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Mark says that a revision had been seen by a time, by the clock of the host that saw it. Marks come from
// segments (time marks), manifests (the end of a snapshot's stream) and the recorders' marks
// (coord.Recorded).
type Mark struct {
	Timeline object.Timeline `json:"timeline"`
	Revision object.Revision `json:"revision"`
	Time     time.Time       `json:"time"`
	Kind     MarkKind        `json:"-"`
}

// MarkKind says where a mark is from, and so whether its revision was still the newest at its time.
type MarkKind uint8

const (
	// MarkNoted is a time mark that no quorum has confirmed. Its recorder may have been behind.
	MarkNoted MarkKind = iota
	// MarkConfirmed is a time mark whose revision was the newest.
	MarkConfirmed
	// MarkClosed is the name of a segment. Later revisions may have existed.
	MarkClosed
	// MarkSampled is a snapshot or a recorder's mark, whose revision was the newest.
	MarkSampled
	// MarkStreamed is a snapshot whose revision was the newest at some earlier time.
	MarkStreamed
)

func (m Mark) isOfLog() bool { return m.Kind <= MarkClosed }

// WasNewest reports whether no later revision had been written by the mark's time.
func (m Mark) WasNewest() bool { return m.Kind != MarkClosed && m.Kind != MarkStreamed }

const (
	// TimePrecision is how far the state that a time resolves to can be from that time, by the recorder's
	// clock.
	TimePrecision = time.Second
	// notedWithin is how far apart a MarkNoted mark and the one before it are, unless the recorder was away.
	notedWithin = 6 * time.Second
)

// Moment is a time as a restore point: the last revision at or before it.
type Moment struct {
	Mark
	// Exact means that Revision was still the newest at that time. Otherwise Next is the first revision seen
	// after it, and changes between the two may lie on either side: marks are 100 ms apart while a cluster is
	// busy, and far apart where there are only snapshots.
	Exact bool  `json:"exact"`
	Next  *Mark `json:"next,omitempty"`
}

// ResolveTime returns the last revision at or before a time. It refuses (fail.Unsafe) a time before the first
// mark, after the last, in a gap, or of more than one timeline, and names the nearest restore points. A time
// after now is a usage error. The zero timeline means whichever was recorded then. Where the change log lacks
// evidence of the time, the error is an [*UndatedError]. Pass the marks of WellDated segments only.
func ResolveTime(ws []Window, marks []Mark, t object.Timeline, at, now time.Time) (Moment, error) {
	if at.After(now) {
		return Moment{}, fail.New(fail.Usage, fmt.Errorf("%s is in the future", stamp(at)),
			"pass a time in the past: --to-time 2006-01-02T15:04:05Z, or -15m")
	}
	byLine := groupBy(marks, func(m Mark) object.Timeline { return m.Timeline })
	var found []Moment
	marks = nil
	var beyond error // the marks of a timeline end before its revisions do
	for _, line := range slices.SortedFunc(maps.Keys(byLine), object.CompareTimelines) {
		if t != line && t != (object.Timeline{}) {
			continue
		}
		byLine[line] = credible(byLine[line], at)
		marks = append(marks, byLine[line]...)
		if m, ok := resolveOn(byLine[line], at); ok {
			found = append(found, m)
		} else if w := findWindow(ws, line, m.Revision, m.Revision); w != nil && isLogged(byLine[line], m) {
			beyond = cmp.Or(undated([]Window{*w}, byLine[line], m, at), beyond)
		}
	}
	switch {
	case len(found) > 1:
		return Moment{}, ambiguous(at, found)
	case len(found) == 0:
		return Moment{}, cmp.Or(beyond, outside(ws, marks, t, at))
	}
	m, line := found[0], byLine[found[0].Timeline]
	w := findWindow(ws, m.Timeline, m.Revision, m.Revision)
	isGap := w != nil && !m.Exact && m.Next.Revision > w.To+1
	switch {
	case w != nil && isLogged(line, m) && (isGap || !isDated(line, m, at)):
		return Moment{}, cmp.Or(undated(ws, line, m, at), outside(ws, marks, m.Timeline, at))
	case w == nil || isGap:
		return Moment{}, outside(ws, marks, m.Timeline, at)
	}
	return m, nil
}

// resolveOn resolves a time on one timeline. It returns false unless marks lie on both sides of the time.
func resolveOn(marks []Mark, at time.Time) (Moment, bool) {
	var m Moment
	for _, k := range marks {
		if !k.Time.After(at) && (k.Revision > m.Revision || k.Revision == m.Revision &&
			k.Time.After(m.Time)) {
			m.Mark = k
		}
	}
	if m.Revision == 0 {
		return m, false
	}
	for _, k := range marks {
		switch {
		case k.Time.Before(at) || k.Revision < m.Revision:
		case k.Revision == m.Revision && k.Kind != MarkClosed:
			m.Exact, m.Next = true, nil
			return m, true
		case m.Next == nil || k.Time.Before(m.Next.Time) || k.Time.Equal(m.Next.Time) &&
			k.Revision < m.Next.Revision:
			m.Next = &k
		}
	}
	return m, m.Next != nil
}

// ErrAmbiguous is returned for a time or a revision that several timelines have.
var ErrAmbiguous = errors.New("ambiguous")

func ambiguous(at time.Time, found []Moment) error {
	var names []string
	for _, m := range found {
		names = append(names, fmt.Sprintf("revision %d of timeline %s", m.Revision, m.Timeline))
	}
	slices.Sort(names)
	return fail.Refused(
		fmt.Errorf("%s is %w: it was %s", stamp(at), ErrAmbiguous, strings.Join(names, ", or ")),
		hint.F("choose one: --timeline %s (`{steward backup list}` describes them)", found[0].Timeline.String()))
}

// outside refuses a time that is no restore point, with the nearest ones on either side.
func outside(ws []Window, marks []Mark, t object.Timeline, at time.Time) error {
	var before, after *Mark
	for _, m := range marks {
		if findWindow(ws, m.Timeline, m.Revision, m.Revision) == nil || t != (object.Timeline{}) &&
			m.Timeline != t {
			continue
		}
		switch {
		case !m.Time.After(at) && (before == nil || m.Time.After(before.Time) || m.Time.Equal(before.Time) &&
			m.Revision > before.Revision):
			before = &m
		case m.Time.After(at) && (after == nil || m.Time.Before(after.Time)):
			after = &m
		}
	}
	why := "lies in a gap: nothing was recorded then"
	switch {
	case before == nil && after == nil:
		return fail.Refused(fmt.Errorf("%s: nothing was recorded", stamp(at)), noneHint)
	case before == nil:
		why = "is before the first restore point"
	case after == nil,
		after.Kind == MarkClosed && after.Timeline == before.Timeline && after.Revision == before.Revision:
		why, after = "is after the last restore point", nil
	}
	var hints []string
	for _, m := range []*Mark{before, after} {
		if m != nil {
			hints = append(hints, fmt.Sprintf("--timeline %s --to-revision %d (seen %s)", m.Timeline,
				m.Revision, stamp(m.Time)))
		}
	}
	return fail.Refused(fmt.Errorf("%s %s", stamp(at), why),
		"the nearest restore points: "+strings.Join(hints, ", or "))
}

var noneHint = hint.F("`{steward backup list}` shows what can be restored")

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z07:00") }

// NearDefault is how many segments on either side of a time are read first: overlapping recorders, and their
// clocks, may disagree a little.
const NearDefault = 3

// SegmentsNear returns the segments whose time marks ResolveTime needs for a time: for each timeline the last
// `near` that were closed before it, and as many after it.
func SegmentsNear(segs []object.Segment, at time.Time, near int) []object.Segment {
	var out []object.Segment
	for _, line := range groupBy(segs, func(s object.Segment) object.Timeline { return s.Timeline }) {
		slices.SortFunc(line, func(a, b object.Segment) int {
			return cmp.Or(a.ID.Time().Compare(b.ID.Time()), cmp.Compare(a.Last, b.Last))
		})
		i, _ := slices.BinarySearchFunc(line, at,
			func(s object.Segment, at time.Time) int { return s.ID.Time().Compare(at) })
		out = append(out, line[max(0, i-near):min(len(line), i+near)]...)
	}
	object.SortSegments(out)
	return out
}

// Revisions only grow, so a date that goes back proves a wrong clock. It does not say on which side.

// A date is that of a segment or a mark. stored is when the store received the segment; zero for a mark.
type date struct{ time, stored time.Time }

// uploadWithin is how far a segment's date and the store's differ if both clocks are right, and it was stored
// at once.
const uploadWithin = 30 * time.Second

func (d date) agreesWithStore() bool { return d.stored.Sub(d.time).Abs() <= uploadWithin }

func (d date) isFarBehindStore() bool { return d.stored.Sub(d.time) > object.SkewMax }

func (d date) precedes(o date) bool { return o.time.Sub(d.time) > TimePrecision }

// wellDated returns the indexes of those dates, which are in the order of their revisions, that count for a
// time. Where they go back, the side that agrees with the store's clock counts. Without that evidence, a few
// dates yield to many if the clock has recovered, unless they have the time themselves. Otherwise neither
// side counts.
func wellDated(all []date, at time.Time) (kept []int) {
	for i := 0; i < len(all); {
		if len(kept) == 0 || !all[i].precedes(all[kept[len(kept)-1]]) {
			kept, i = append(kept, i), i+1
			continue
		}
		last, first := all[kept[len(kept)-1]], all[i]
		from, end := len(kept), i // kept[from:] contradicts all[i:end]
		for from > 0 && first.precedes(all[kept[from-1]]) {
			from--
		}
		for end < len(all) && all[end].precedes(last) {
			end++
		}
		lack := func(a, b date) bool { return at.Before(a.time) || at.After(b.time) }
		switch earlier, later := len(kept)-from, end-i; {
		case last.agreesWithStore() && !first.agreesWithStore():
			for i = end; i < len(all) && all[i].isFarBehindStore(); { // the clock may still be behind
				i++
			}
		case first.agreesWithStore() && !last.agreesWithStore():
			kept = kept[:from]
		case 2*later <= earlier && end < len(all) && lack(first, all[end-1]):
			i = end
		case 2*earlier <= later && from > 0 && lack(all[kept[from]], last):
			kept = kept[:from]
		default:
			kept, i = kept[:from], end
		}
	}
	return kept
}

// WellDated returns the segments whose names and marks count for a time. segs are sorted, and each adds a
// revision, as those of PreferOldest do. If it leaves any out, the result is right only without folds.
func WellDated(segs []object.Segment, at time.Time) (kept []object.Segment) {
	for _, line := range groupBy(segs, func(s object.Segment) object.Timeline { return s.Timeline }) {
		line = slices.DeleteFunc(line, func(s object.Segment) bool { return !s.Time().Equal(s.ID.Time()) })
		var dates []date
		var of []int // the index in line of each date
		for i, s := range line {
			if s.Fold != nil {
				dates, of = append(dates, date{s.Fold.FirstID.Time(), s.Modified}), append(of, i)
			}
			dates, of = append(dates, date{s.ID.Time(), s.Modified}), append(of, i)
		}
		counted := wellDated(dates, at)
		for n, i := range counted {
			if s := line[of[i]]; s.Fold == nil || n > 0 && of[counted[n-1]] == of[i] {
				kept = append(kept, s)
			}
		}
	}
	object.SortSegments(kept)
	return kept
}

// credible returns the marks of one timeline that count for a time. A clock can also jump within a segment,
// and a snapshot or a recorder's mark yields to the log.
func credible(marks []Mark, at time.Time) (kept []Mark) {
	var timed, beside []Mark
	for _, m := range marks {
		switch {
		case m.Kind == MarkClosed:
			kept = append(kept, m)
		case m.isOfLog():
			timed = append(timed, m)
		default:
			beside = append(beside, m)
		}
	}
	slices.SortFunc(timed, func(a, b Mark) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.Time.Compare(b.Time))
	})
	var dates []date
	for _, m := range timed {
		dates = append(dates, date{time: m.Time})
	}
	for _, i := range wellDated(dates, at) {
		kept = append(kept, timed[i])
	}
	return append(kept, slices.DeleteFunc(beside, func(m Mark) bool {
		return slices.ContainsFunc(kept, func(k Mark) bool {
			return k.Revision < m.Revision && k.Kind != MarkClosed && k.Time.Sub(m.Time) > TimePrecision ||
				k.Revision > m.Revision && m.Time.Sub(k.Time) > TimePrecision
		})
	})...)
}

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
