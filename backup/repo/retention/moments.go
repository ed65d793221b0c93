package retention

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// orphanAge is how long segments stay that no backup leads to yet: the next one may.
const orphanAge = 24 * time.Hour

// SegmentDecision says whether one segment of the change log stays, and why.
type SegmentDecision struct {
	Segment object.Segment
	Keep    bool
	Why     string

	mixed bool // see MixedFolds
}

// Moments decides about the change log, in the order of object.SortSegments. It also keeps the backups in ds
// (made by Apply) that the window of any moment needs: the newest good one before the window begins, and
// those after gaps, damage or changes of users. Unverified backups stay if no verified one gives their
// restore points.
//
// Every restore point from the window's first backup on remains. Older segments go: of that time, only
// backups stay. Whatever the policy says, these stay: what follows the newest good backup of the current
// timeline, and what is younger than an hour, or than a day if no good backup leads to it.
//
// No wrong clock moves the window's beginning past a change of the window: not that of any number of backups
// while the segments are dated right, nor the other way round, nor `now`, since the window ends with the
// newest backup or segment. Dates that contradict each other keep more.
//
// A held timeline has a window of its own, which ends with its newest backup. All that follows stays.
//
// None of the segments may be one of MixedFolds.
func Moments(p Policy, ds []Decision, segs []object.Segment, now time.Time) []SegmentDecision {
	segs = slices.Clone(segs)
	object.SortSegments(segs)
	var out []SegmentDecision
	invalid := p.Validate()
	newest, end := currentLine(ds, now), newestDate(ds, segs, now)
	good, unproven := goodOf(ds)
	for _, t := range recordedLines(ds, segs, end.Add(-p.AnyMoment)) {
		n := 0
		for n < len(segs) && segs[n].Timeline == t {
			n++
		}
		line := newLine(good[t], segs[:n], now)
		line.unproven = unproven[t]
		begins, current := end.Add(-p.AnyMoment), t == newest
		held := slices.ContainsFunc(ds,
			func(d Decision) bool { return d.Item.Timeline == t && d.Item.isHeld(now) })
		if held {
			begins, current = lastBackup(line.all, now).Add(-p.AnyMoment), true
		}
		if invalid == nil {
			line.window(p.AnyMoment, begins, now)
		}
		for _, s := range segs[:n] {
			d := SegmentDecision{Segment: s, Keep: true}
			d.mixed = straddles(s, begins) || straddles(s, now.Add(object.SkewMax))
			switch {
			case invalid != nil:
				d.Why = invalid.Error()
			case len(line.all) == 0 && len(line.unproven) > 0:
				d.Why = "no verified backup leads to it yet"
			case held && len(line.snaps) == 0:
				d.Why = "before a break in history"
			default:
				d.Keep, d.Why = line.decide(s, p.AnyMoment, now, current)
				_, first := line.decide(earliestOf(s), p.AnyMoment, now, current)
				d.mixed = d.mixed || first != d.Why
			}
			out = append(out, d)
		}
		segs = segs[n:]
	}
	return keepInDoubt(ds, out, now)
}

// recordedLines returns the timelines of sorted segments, and then the others recorded since a time.
func recordedLines(ds []Decision, segs []object.Segment, since time.Time) (all []object.Timeline) {
	for i, s := range segs {
		if i == 0 || s.Timeline != segs[i-1].Timeline {
			all = append(all, s.Timeline)
		}
	}
	for _, d := range ds {
		if d.Item.Recorded.After(since) && !slices.Contains(all, d.Item.Timeline) {
			all = append(all, d.Item.Timeline)
		}
	}
	return all
}

// line is one timeline with a change log.
type line struct {
	segs  []object.Segment
	all   []*Decision // good ones, by revision
	snaps []*Decision // of them, those that are not dated in the future
	// unproven are the good ones that do not count.
	unproven []*Decision
	runs     spans
	from     object.Revision // the window's first backup
	inside   bool            // the window has a part of this timeline
}

// span is a range of revisions, both ends included.
type span struct{ first, last object.Revision }

// currentLine returns the timeline of the backup that Apply calls current.
func currentLine(ds []Decision, now time.Time) object.Timeline {
	var good []*Decision
	for i := len(ds) - 1; i >= 0; i-- {
		if it := ds[i].Item; it.Good && it.Counts && !it.isHeld(now) &&
			!it.Time.After(now.Add(object.SkewMax)) {
			good = append(good, &ds[i])
		}
	}
	if len(good) == 0 {
		return object.Timeline{}
	}
	return current(good).Item.Timeline
}

// goodOf returns the good backups that count, by timeline, and the others. The segments of a timeline with
// only others stay until these are verified.
func goodOf(ds []Decision) (good, unproven map[object.Timeline][]*Decision) {
	good, unproven = map[object.Timeline][]*Decision{}, map[object.Timeline][]*Decision{}
	for i := range ds {
		switch it := ds[i].Item; {
		case it.Good && it.Counts:
			good[it.Timeline] = append(good[it.Timeline], &ds[i])
		case it.Good:
			unproven[it.Timeline] = append(unproven[it.Timeline], &ds[i])
		}
	}
	return good, unproven
}

func newLine(good []*Decision, segs []object.Segment, now time.Time) *line {
	l := &line{segs: segs, all: slices.Clone(good)}
	slices.SortStableFunc(l.all, func(a, b *Decision) int {
		return cmp.Compare(a.Item.Revision, b.Item.Revision)
	})
	l.snaps = slices.DeleteFunc(slices.Clone(l.all),
		func(d *Decision) bool { return d.Item.Time.After(now.Add(object.SkewMax)) })
	for _, s := range segs {
		l.runs.add(span{s.First, s.Last})
	}
	return l
}

// newestDate returns the date of the newest good backup or segment, or now if one is dated later. A window
// that ends there does not shrink if this clock is ahead, or those of the masters are behind.
func newestDate(ds []Decision, segs []object.Segment, now time.Time) time.Time {
	var newest time.Time
	see := func(t time.Time) {
		if t.After(newest) && !t.After(now.Add(object.SkewMax)) {
			newest = t
		}
	}
	for _, d := range ds {
		if d.Item.Good && d.Item.Counts {
			see(d.Item.Time)
		}
	}
	for _, s := range segs {
		see(s.Time())
	}
	if newest.IsZero() || newest.After(now) {
		return now
	}
	return newest
}

// window keeps the backups that the window needs.
func (l *line) window(length time.Duration, begins, now time.Time) {
	after := func(t time.Time) bool { return t.After(begins) }
	l.inside = length > 0 && len(l.all)+len(l.unproven) > 0 &&
		(slices.ContainsFunc(l.segs, func(s object.Segment) bool { return after(s.Time()) }) ||
			slices.ContainsFunc(slices.Concat(l.all, l.unproven),
				func(d *Decision) bool { return after(d.Item.Time) || after(d.Item.Recorded) }))
	if !l.inside {
		return
	}
	if len(l.all) == 0 {
		l.keepUnproven(length, nil)
		l.keepDistinct(length, nil)
		return
	}
	anchor, before := l.anchor(begins, now)
	l.from = anchor.Item.Revision
	anchor.keepAnyway(fmt.Sprintf("any moment of the last %s begins with it", formatWindow(length)))
	var have spans
	for _, d := range l.snaps {
		if d.Keep {
			have.add(l.reachOf(d.Item))
		}
	}
	for _, d := range l.snaps {
		if d.Keep || d.Item.Revision < l.from {
			continue
		}
		reach := l.reachOf(d.Item)
		if before { // otherwise its own history lies within the window too
			reach.first = max(reach.first, l.from)
		}
		if !have.covers(reach) {
			d.keepFor(fmt.Sprintf("any moment of the last %s: the change log has a gap before it",
				formatWindow(length)))
			have.add(reach)
		}
	}
	older := func(d *Decision) bool { return d.Item.Revision <= l.from }
	if !before && slices.ContainsFunc(l.unproven, older) {
		l.from, anchor = 0, nil // any of them may be the one that the window begins with
	}
	l.keepUnproven(length, have)
	l.keepDistinct(length, anchor)
}

// keepUnproven keeps the unverified backups that add restore points to those that verified ones have. None
// of them replaces another.
func (l *line) keepUnproven(length time.Duration, have spans) {
	for _, d := range l.unproven {
		reach := l.reachOf(d.Item)
		reach.first = max(reach.first, l.from)
		if d.Item.Revision >= l.from && !have.covers(reach) {
			d.keepAnyway(fmt.Sprintf("any moment of the last %s (not verified)", formatWindow(length)))
		}
	}
}

// anchor returns the backup that the window begins with: the one with the highest revision before everything
// dated within. One date alone decides nothing, as its clock may be wrong. So a backup dated before the
// window is skipped if one of a lower revision is dated later, or if a segment with revisions up to its own
// was closed within the window. By default, it is the lowest revision, and before is false.
func (l *line) anchor(begins, now time.Time) (anchor *Decision, before bool) {
	lowest := object.Revision(math.MaxInt64) // that may be of the window, by the change log
	for _, s := range l.segs {
		if at := s.Time(); at.After(begins) && !at.After(now.Add(object.SkewMax)) {
			lowest = min(lowest, s.First)
		}
	}
	anchor = l.all[0]
	var seen time.Time
	for _, d := range l.snaps {
		at := d.Item.Time
		// its revision was seen somewhat after its stream began, by another clock perhaps
		if at.After(begins.Add(-object.SkewMax)) {
			break
		}
		if d.Item.Revision < lowest && !at.Before(seen.Add(-object.SkewMax)) {
			anchor, before = d, true
		}
		if at.After(seen) {
			seen = at
		}
	}
	return anchor, before
}

// reachOf returns the restore points that a backup stands for: its own history, and what the log adds.
// Segments older than the window add nothing, as they go.
func (l *line) reachOf(it Item) span {
	s := span{max(1, min(it.Compact, it.Revision)), it.Revision}
	if it.Revision < l.from {
		return s
	}
	if i := l.runs.firstEnding(it.Revision + 1); i < len(l.runs) && l.runs[i].first <= it.Revision+1 {
		s.last = max(s.last, l.runs[i].last)
	}
	return s
}

func (l *line) decide(s object.Segment, window time.Duration, now time.Time, current bool) (keep bool,
	why string,
) {
	at := s.Time()
	switch {
	case at.After(now.Add(object.SkewMax)):
		return true, "dated in the future: a clock is wrong"
	case l.inside && s.Last > l.from:
		return true, "any moment of the last " + formatWindow(window)
	case current && s.Last > l.snaps[len(l.snaps)-1].Item.Revision:
		return true, "after the newest backup"
	case at.After(now.Add(-removeAgeMin)):
		return true, "younger than an hour"
	case len(l.snaps) == 0 && at.After(now.Add(-max(orphanAge, window))):
		return true, "no backup leads to it yet"
	case window == 0:
		return false, "no moments between backups are kept"
	case len(l.snaps) == 0:
		return false, "no backup leads to it"
	}
	return false, "older than any moment of the last " + formatWindow(window)
}

// formatWindow formats a duration in whole days or hours if possible.
func formatWindow(d time.Duration) string {
	switch {
	case d%(24*time.Hour) == 0:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return d.String()
}

// spans are ranges of revisions in order that do not touch each other.
type spans []span

// firstEnding returns the index of the first span that ends at or after a revision; len(all) if there is
// none.
func (all spans) firstEnding(r object.Revision) int {
	i, _ := slices.BinarySearchFunc(all, r,
		func(s span, r object.Revision) int { return cmp.Compare(s.last, r) })
	return i
}

// add joins a span with those that it touches.
func (all *spans) add(s span) {
	from := all.firstEnding(s.first - 1)
	to := from
	for ; to < len(*all) && (*all)[to].first <= s.last+1; to++ {
		s = span{min(s.first, (*all)[to].first), max(s.last, (*all)[to].last)}
	}
	*all = slices.Replace(*all, from, to, s)
}

func (all spans) covers(s span) bool {
	i := all.firstEnding(s.last)
	return i < len(all) && all[i].first <= s.first
}

// OverdueMoments counts the removed segments that this policy would have removed 8 days ago already; see
// Overdue. A segment's lock is unknown: it is assumed to be as long as the longest of the backups.
func OverdueMoments(p Policy, ds []Decision, segs []SegmentDecision, now time.Time, loc *time.Location) int {
	n, _ := overdueMoments(p, ds, segs, now, loc)
	return n
}

// overdueMoments also returns the folds that make the count inexact.
func overdueMoments(p Policy, ds []Decision, segs []SegmentDecision, now time.Time, loc *time.Location) (
	n int, mixed map[*object.Fold]bool,
) {
	then, mixed := now.Add(-overdueAfter), map[*object.Fold]bool{}
	var items []Item
	var lock time.Duration
	for _, d := range ds {
		if !d.Item.Time.After(then) {
			items = append(items, d.Item)
		}
		if !d.Item.RetainUntil.IsZero() {
			lock = max(lock, d.Item.RetainUntil.Sub(d.Item.Time))
		}
	}
	var were []object.Segment
	goes := map[string]bool{}
	for _, s := range segs {
		if straddles(s.Segment, then) || straddles(s.Segment, then.Add(-lock)) {
			mixed[s.Segment.Fold] = true
		}
		at := s.Segment.ID.Time()
		if at.After(then) {
			continue
		}
		were = append(were, s.Segment)
		goes[s.Segment.Key] = !s.Keep && !at.Add(lock).After(then)
	}
	for _, d := range Moments(p, Apply(p, items, then, loc), were, then) {
		if d.mixed {
			mixed[d.Segment.Fold] = true
		}
		if !d.Keep && goes[d.Segment.Key] {
			n += repo.CountSegments(d.Segment)
		}
	}
	return n, mixed
}

// MixedFolds returns the folds whose members do not all count the same in Moments and OverdueMoments.
// Unfolding them can make others mixed. If there are none, both decide as they would about the members.
func MixedFolds(p Policy, items []Item, segs []object.Segment, now time.Time,
	loc *time.Location,
) map[*object.Fold]bool {
	ds := Apply(p, items, now, loc)
	decided := Moments(p, ds, segs, now)
	_, mixed := overdueMoments(p, ds, decided, now, loc)
	for _, d := range decided {
		if d.mixed {
			mixed[d.Segment.Fold] = true
		}
	}
	return mixed
}

// straddles reports whether s is a fold with members up to a time, and others after it.
func straddles(s object.Segment, at time.Time) bool {
	return s.Fold != nil && !s.Fold.FirstID.Time().After(at) && s.ID.Time().After(at)
}

// earliestOf returns a segment that is not later than the first member of a fold, by time and by revision.
// Each rule holds from some time or revision on. So if one rule decides about it and about the last member,
// that rule decides about all.
func earliestOf(s object.Segment) object.Segment {
	if s.Fold != nil {
		s.ID, s.Last, s.Fold = s.Fold.FirstID, s.First, nil
	}
	return s
}
