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
	// TimePrecision is how far the state that a time resolves to can be from that time, by the recorder's clock.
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

// SegmentsNear returns the segments whose time marks ResolveTime needs for a time: for each timeline the last `near` that
// were closed before it, and as many after it.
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
