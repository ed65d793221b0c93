package verify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
)

// Reach is the last revision up to which the change log was verified at a level.
type Reach struct {
	Level string          `json:"level"`
	To    object.Revision `json:"to"`
}

// span is a range of revisions, both ends included.
type span struct{ first, last object.Revision }

const endless = object.Revision(1<<63 - 2)

func (s span) meets(first, last object.Revision) bool { return first <= s.last && last >= s.first }

// Runs are the revisions in segments, as ordered ranges that do not touch each other.
type Runs []span

// RunsOf returns the runs of segments, which are in the order of their first revisions.
func RunsOf(segs []object.Segment) Runs {
	var runs Runs
	for _, s := range segs {
		if n := len(runs); n > 0 && s.First <= runs[n-1].last+1 {
			runs[n-1].last = max(runs[n-1].last, s.Last)
		} else {
			runs = append(runs, span{s.First, s.Last})
		}
	}
	return runs
}

// Verified returns the part of the marks within a range of revisions, and for each level the revision up to
// which it has no hole from the first segment on, the strongest level first. Revisions without a segment do
// not count.
func (runs Runs) Verified(marked []coord.VerifiedRange,
	first, last object.Revision) (in []coord.VerifiedRange,
	reach []Reach,
) {
	w := span{first, last}
	for _, m := range marked {
		if w.meets(m.First, m.Last) {
			m.First, m.Last = max(m.First, first), min(m.Last, last)
			in = append(in, m)
		}
	}
	to := object.Revision(0)
	for _, level := range []string{
		coord.LevelProven, coord.LevelRebuilt, coord.LevelContent,
		coord.LevelBytes,
	} {
		if r := runs.reachOf(level, in, w); r > to {
			reach = append(reach, Reach{Level: level, To: r})
			to = r
		}
	}
	return in, reach
}

func (runs Runs) reachOf(level string, marked []coord.VerifiedRange, w span) (to object.Revision) {
	from, _ := slices.BinarySearchFunc(runs, w.first,
		func(run span, first object.Revision) int { return cmp.Compare(run.last, first) })
	for _, run := range runs[from:] {
		if run.first > w.last {
			break
		}
		last := min(run.last, w.last)
		for next := max(run.first, w.first); next <= last; next = to + 1 {
			i := slices.IndexFunc(marked, func(m coord.VerifiedRange) bool {
				return m.OK && m.First <= next && next <= m.Last && coord.LevelAtLeast(m.Level, level)
			})
			if i < 0 {
				return to
			}
			to = min(marked[i].Last, last)
		}
	}
	return to
}

// setReach sets how far each level reaches in the verified range: one equal hash proves nothing about later
// changes.
func (l *logCheck) setReach(checks []coord.VerifiedRange) {
	v := &l.verdict
	_, v.Reach = l.restorable().Verified(coord.StrongestRanges(checks), v.First, v.Last)
	if len(v.Reach) == 1 && v.Reach[0].To == v.Last {
		v.Level = v.Reach[0].Level
	}
}

// restorable returns the verified revisions after the first snapshot, since earlier ones cannot be rebuilt.
// If there are none, it returns all verified ones.
func (l *logCheck) restorable() Runs {
	var out Runs
	read := RunsOf(l.chosen)
	for _, run := range RunsOf(l.all) {
		led := l.nextSnapshot(run.first-2) + 1
		for _, r := range read {
			if part := (span{max(r.first, led), min(r.last, run.last)}); part.first <= part.last &&
				r.meets(run.first, run.last) {
				out = append(out, part)
			}
		}
	}
	if len(out) == 0 {
		return read
	}
	return out
}

// ReachWords describe how far each level reaches, for a log that ends at `to`: "proven to 6", "content".
func ReachWords(reach []Reach, to object.Revision) []string {
	var words []string
	for _, r := range reach {
		if r.To != to {
			r.Level = fmt.Sprintf("%s to %d", r.Level, r.To)
		}
		words = append(words, r.Level)
	}
	return words
}

// Checked describes how thoroughly a change log was verified: "proven to 6, content to 32", or one level for
// all of it.
func (v *ChangesVerdict) Checked() string {
	words := ReachWords(v.Reach, v.Last)
	switch {
	case len(words) == 0:
		return v.Level
	case len(words) > 1 && v.Reach[len(v.Reach)-1].To == v.Last:
		words[len(words)-1] += fmt.Sprintf(" to %d", v.Last)
	}
	return strings.Join(words, ", ")
}
