package retention

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
)

const (
	// removeAgeMin is how long a new backup always stays: somebody may be about to use it.
	removeAgeMin = time.Hour
	// keepMin is how many good backups stay whatever the policy says.
	keepMin = 2
	// importAgeMin is how long an imported file always stays.
	importAgeMin = 30 * 24 * time.Hour
)

// Apply decides about every item, oldest first. Days, weeks and months are those of loc (nil means UTC). An
// invalid policy keeps everything.
//
// In addition to what the rules keep, these stay: the newest good backups, as the package promises; those
// dated in the future, which do not count, since some clock is wrong; and damaged ones, until they are older
// than every good one that stays, as nothing else may be left of that time.
func Apply(p Policy, items []Item, now time.Time, loc *time.Location) []Decision {
	if loc == nil {
		loc = time.UTC
	}
	items = slices.Clone(items)
	slices.SortStableFunc(items, func(a, b Item) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID))
	})
	ds := make([]Decision, len(items))
	recorded := slices.ContainsFunc(items, func(it Item) bool { return it.Good && !it.isFile() })
	unproven := slices.ContainsFunc(items, func(it Item) bool { return it.Good && it.Unproven })
	var shared []*Decision
	held := map[object.Timeline][]*Decision{}
	for i, it := range slices.Backward(items) {
		it.Counts = it.Counts && (!it.isFile() || !recorded && it.Unproven == unproven)
		if ds[i].Item = it; it.isHeld(now) {
			held[it.Timeline] = append(held[it.Timeline], &ds[i])
		} else {
			shared = append(shared, &ds[i])
		}
	}
	p.decideHistory(shared, now, now, loc)
	for _, history := range held {
		p.decideHistory(history, now, lastBackup(history, now), loc)
		for _, d := range history {
			if d.Keep {
				d.keepFor("before a break in history")
			}
		}
	}
	if recorded && unproven {
		p.replaceFiles(ds, items, now, loc)
	}
	for i := range ds {
		if ds[i].Item.DoubtUntil.After(now) {
			ds[i].keepInDoubt()
		}
		if ds[i].Item.Undated {
			ds[i].Keep, ds[i].Why = true, []string{"its date is a guess; kept until it is released"}
		}
		if until := ds[i].Item.KeptUntil; until.After(now) {
			ds[i].Keep, ds[i].Why = true, []string{"kept until " + until.UTC().Format(time.DateOnly)}
		}
	}
	return ds
}

// replaceFiles removes the imported files that the policy would not keep if there were no other backups.
func (p Policy) replaceFiles(ds []Decision, items []Item, now time.Time, loc *time.Location) {
	files := slices.DeleteFunc(slices.Clone(items), func(it Item) bool { return !it.isFile() })
	alone := Apply(p, files, now, loc)
	for i := range ds {
		if !ds[i].Item.isFile() {
			continue
		}
		if !alone[0].Keep {
			ds[i].Keep, ds[i].Why = false, alone[0].Why
		}
		alone = alone[1:]
	}
}

const inDoubt = "the next backup is not known to continue it"

func (d *Decision) keepInDoubt() {
	if !d.Keep {
		d.Keep, d.Why = true, []string{inDoubt}
	}
}

// keepInDoubt keeps the segments that lead to the last restore point before a doubt.
func keepInDoubt(ds []Decision, segs []SegmentDecision, now time.Time) []SegmentDecision {
	for _, d := range ds {
		it := d.Item
		if !it.DoubtUntil.After(now) {
			continue
		}
		for i, s := range segs {
			leads := max(s.Segment.First, it.Revision+1) <= min(s.Segment.Last, it.DoubtThrough)
			if !s.Keep && s.Segment.Timeline == it.Timeline && leads {
				segs[i].Keep, segs[i].Why = true, inDoubt
			}
		}
	}
	return segs
}

// lastBackup returns the date of the newest backup that counts; zero if there is none. It is the present of a
// held timeline, which a forged object thus cannot advance.
func lastBackup(ds []*Decision, now time.Time) (last time.Time) {
	for _, d := range ds {
		if it := d.Item; it.Good && it.Counts && it.Time.After(last) && !it.Time.After(now) {
			last = it.Time
		}
	}
	return last
}

// decideHistory decides about backups that compete with each other, given newest first. Within is measured
// back from end.
func (p Policy) decideHistory(ds []*Decision, now, end time.Time, loc *time.Location) {
	var good []*Decision
	for _, d := range ds {
		switch {
		case d.Item.Time.After(now.Add(object.SkewMax)):
			d.keepFor("dated in the future: a clock is wrong")
		case d.Item.Good:
			good = append(good, d)
		}
	}
	if err := p.Validate(); err != nil {
		for _, d := range ds {
			d.keepFor(err.Error())
		}
		return
	}
	regular := slices.DeleteFunc(slices.Clone(good), func(d *Decision) bool { return d.Item.ID.IsExtra() })
	for _, r := range p.rules() {
		r.keepNewest(regular, loc)
		if r.isLong && len(regular) < len(good) {
			r.keepSubstitutes(good, regular, loc)
		}
	}
	for _, d := range good {
		if p.Within > 0 && !d.Item.Time.Before(end.Add(-p.Within)) {
			d.keepFor(fmt.Sprintf("within %v", p.Within))
		}
		if d.Item.Imported && d.Item.Time.After(now.Add(-importAgeMin)) {
			d.keepAnyway("imported in the last " + formatWindow(importAgeMin))
		}
	}
	keepMinimum(good, now)
	keepOthers(ds, good)
}

func (d *Decision) keepFor(why string) {
	d.Keep = true
	d.Why = append(d.Why, why)
}

// keepNewest keeps the newest backup of each of the last n buckets that have one, as restic does. Only
// backups that count take a bucket. Another one stays if it would stay next to those alone.
func (r rule) keepNewest(good []*Decision, loc *time.Location) {
	last, taken := "", 0
	for _, d := range good {
		if taken == r.n {
			return
		}
		b := r.bucket(d.Item.Time.In(loc), taken)
		if b == last {
			continue
		}
		why := r.name + " " + b
		if r.name == "last" {
			why = fmt.Sprintf("last %d of %d", taken+1, r.n)
		}
		if !d.Item.Counts {
			note := " (not verified)"
			if d.Item.isFile() {
				note = " (imported)"
			}
			d.keepFor(why + note)
			continue
		}
		last = b
		taken++
		d.keepFor(why)
	}
}

// keepSubstitutes keeps an extra snapshot for each of the last n periods that has no other backup. Release
// 0.7.0 takes it for a regular one, and may have removed the others of its period.
func (r rule) keepSubstitutes(good, regular []*Decision, loc *time.Location) {
	taken := map[string]bool{}
	for _, d := range regular {
		if d.Item.Counts {
			taken[r.bucket(d.Item.Time.In(loc), 0)] = true
		}
	}
	trial := make([]*Decision, len(good))
	for i, d := range good {
		trial[i] = &Decision{Item: d.Item}
	}
	r.keepNewest(trial, loc)
	for i, d := range trial {
		if d.Keep && d.Item.ID.IsExtra() && !taken[r.bucket(d.Item.Time.In(loc), 0)] {
			good[i].keepFor(d.Why[0])
		}
	}
}

// keepMinimum keeps what no policy can remove.
func keepMinimum(good []*Decision, now time.Time) {
	var count []*Decision
	for i, d := range good {
		if d.Item.Counts {
			count = append(count, d)
		}
		if i < keepMin || d.Item.Counts && len(count) <= keepMin {
			d.keepAnyway("one of the two newest good backups")
		}
		if d.Item.Time.After(now.Add(-removeAgeMin)) {
			d.keepAnyway("younger than an hour")
		}
	}
	keepReadable(good)
	keepReadable(count) // a backup that does not count takes no other's place here either
	if len(good) > 0 {
		current(good).keepAnyway("newest of the current timeline")
	}
	if len(count) > 0 {
		current(count).keepAnyway("newest of the current timeline")
		return
	}
	for _, d := range good {
		d.keepAnyway("no backup has been verified yet")
	}
}

// keepReadable keeps a way back if nobody turns out to have the identity of newer backups.
func keepReadable(ds []*Decision) {
	if i := slices.IndexFunc(ds, func(d *Decision) bool { return d.Item.Verified }); i >= 0 {
		ds[i].keepAnyway("newest verified backup")
	}
	seen := map[string]bool{"": true}
	for _, d := range ds {
		if !seen[d.Item.Recipients] {
			seen[d.Item.Recipients] = true
			d.keepAnyway("newest for its recipients")
		}
	}
}

// keepAnyway adds a reason only if no rule keeps the backup already.
func (d *Decision) keepAnyway(why string) {
	if !d.Keep {
		d.keepFor(why)
	}
}

// current returns the backup that holds most of the timeline that was backed up last: the highest cut of the
// newest one's cluster, then the highest revision, then the newest (as repo.Catalog.Newest).
func current(good []*Decision) *Decision {
	best := good[0]
	for _, d := range good {
		if d.Item.Timeline.Cluster == best.Item.Timeline.Cluster && (!d.Item.isFile() || d.Item.Counts) &&
			cmp.Or(cmp.Compare(d.Item.Timeline.Cut, best.Item.Timeline.Cut),
				cmp.Compare(d.Item.Revision, best.Item.Revision)) > 0 {
			best = d
		}
	}
	return best
}

func keepOthers(ds, good []*Decision) {
	oldest := time.Time{}
	for _, d := range good { // newest first
		if d.Keep {
			oldest = d.Item.Time
		}
	}
	for _, d := range ds {
		switch {
		case d.Keep:
		case d.Item.Good && d.Item.ID.IsExtra():
			d.Why = append(d.Why, "an extra snapshot, which no rule keeps")
		case d.Item.Good:
			d.Why = append(d.Why, "no rule keeps it")
		case len(good) == 0 || d.Item.Time.After(oldest):
			d.keepFor("damaged, but newer than the oldest backup kept")
		default:
			d.Why = append(d.Why, "damaged, and older than every backup kept")
		}
	}
}

// keepDistinct keeps the backups after the anchor without which a restore point would have another result:
// the change log has no users, and leads over no damage. Without an anchor, it begins with the first backup.
// Unverified backups stay for the same reasons, but replace no other.
func (l *line) keepDistinct(length time.Duration, anchor *Decision) {
	all := slices.Concat(l.all, l.unproven)
	slices.SortFunc(all, func(a, b *Decision) int {
		return cmp.Or(cmp.Compare(a.Item.Revision, b.Item.Revision), cmp.Compare(a.Item.ID, b.Item.ID))
	})
	all = slices.DeleteFunc(all[max(0, slices.Index(all, anchor)):],
		func(d *Decision) bool { return d.Item.Auth == "" })
	var kept, counting Item // the last ones
	for i, d := range all {
		why := cmp.Or(d.Item.differenceFrom(kept), d.Item.differenceFrom(counting))
		// After a gap, a later backup would stand in for it, with its own users.
		if why == "" && !d.Keep && l.reachOf(kept).last < d.Item.Revision &&
			slices.ContainsFunc(all[i:], func(next *Decision) bool { return next.Item.Auth != d.Item.Auth }) {
			why = "users or roles changed after it"
		}
		if why != "" {
			d.keepAnyway("any moment of the last " + formatWindow(length) + ": " + why)
		}
		if d.Keep {
			kept = d.Item
		}
		if d.Keep && d.Item.Counts {
			counting = d.Item
		}
	}
}

// differenceFrom returns why an earlier backup and the change log cannot replace a backup; "" if they can.
func (it Item) differenceFrom(earlier Item) string {
	switch {
	case earlier.Auth == "":
		return ""
	case it.Auth != earlier.Auth:
		return "users or roles changed before it"
	case it.Damaged > earlier.Revision, it.Damaged == it.Revision:
		return "the change log failed a verification before it"
	}
	return ""
}

// distinctSince returns the backups after a time that differ from the last one before them that counts. The
// window of any moment may have kept them.
func distinctSince(ds []Decision, since time.Time) map[object.SnapshotID]bool {
	out, last := map[object.SnapshotID]bool{}, map[object.Timeline]Item{}
	for _, d := range ds {
		it := d.Item
		out[it.ID] = it.Auth != "" && it.Time.After(since) && it.differenceFrom(last[it.Timeline]) != ""
		if it.Counts {
			last[it.Timeline] = it
		}
	}
	return out
}
