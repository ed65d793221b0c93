package changelog

import (
	"cmp"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
)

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
