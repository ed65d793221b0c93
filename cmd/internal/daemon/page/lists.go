package page

import (
	"slices"
	"time"
)

type snapshotView struct {
	Snapshot
	Other bool // of another history than the default one
}

// Date returns when the data was saved; zero if an imported file does not say.
func (s Snapshot) Date() time.Time {
	if s.Imported {
		return s.FileTime
	}
	return s.At
}

// snapshotViews returns the newest snapshots. An imported archive does not displace them.
func snapshotViews(b *Backups) (all []snapshotView) {
	snapshots := slices.Clone(b.Snapshots)
	slices.SortStableFunc(snapshots, func(a, b Snapshot) int { return b.Date().Compare(a.Date()) })
	for _, s := range limitTo(maxSnapshots, snapshots).Shown {
		all = append(all, snapshotView{s, b.Newest.excludes(s.Timeline)})
	}
	return all
}

// KeptShown returns the kept snapshots that fit on the page.
func (b *Backups) KeptShown() limited[Kept] { return limitTo(maxKept, b.Kept) }

// FilesShown returns the newest imported files.
func (b *Backups) FilesShown() limited[File] { return limitTo(maxFiles, b.Files) }

// OldestFile returns the earliest date of an imported file; zero if none has a date.
func (b *Backups) OldestFile() time.Time {
	for _, f := range slices.Backward(b.Files) {
		if !f.Date.IsZero() {
			return f.Date
		}
	}
	return time.Time{}
}

// lastRuns returns the newest runs. Each job's last run is among them, so that a frequent job does not hide
// the result of a weekly one.
func lastRuns(all []Run) []Run {
	newestFirst := func(a, b Run) int { return b.Ended.Compare(a.Ended) }
	var last, earlier []Run
	for _, r := range slices.SortedStableFunc(slices.Values(all), newestFirst) {
		if slices.ContainsFunc(last, func(l Run) bool { return l.Job == r.Job }) {
			earlier = append(earlier, r)
		} else {
			last = append(last, r)
		}
	}
	last = limitTo(maxJobs, last).Shown
	filling := limitTo(max(MaxRuns-len(last), 0), earlier).Shown
	return slices.SortedStableFunc(slices.Values(slices.Concat(last, filling)), newestFirst)
}

// Level returns the colour of an outcome.
func (o Outcome) Level() Level {
	switch o {
	case RunSucceeded:
		return Good
	case RunFailed:
		return Critical
	default:
		return Info
	}
}
