package point

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// typedWithin is how far a file's date can follow a time that means it: people leave out the seconds.
const typedWithin = time.Minute

// datedFiles returns the imported files that have a date, oldest first.
func datedFiles(ctx context.Context, inv *timeline.Inventory, h *timeline.History) ([]timeline.Import, error) {
	a, err := timeline.ReadArchive(ctx, inv.Repo, inv.Catalog)
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(slices.Concat(h.Imports(), a.Imports()),
		func(f timeline.Import) bool { return f.FileTime.IsZero() || f.Member != "" })
	slices.SortStableFunc(all, func(a, b timeline.Import) int { return a.FileTime.Compare(b.FileTime) })
	return all, nil
}

// filesAround returns the last file up to a time, and the one after it. It leaves out one that is further
// from that time than a backup on the same side. It searches backwards, since a guess can be the later date
// of a copy.
func filesAround(files []timeline.Import, backups []repo.Entry, at time.Time) (near []timeline.Import) {
	n := len(files)
	for n > 0 && !files[n-1].FileTime.Before(at.Add(typedWithin)) {
		n--
	}
	for _, f := range files[max(0, n-1):min(len(files), n+1)] {
		isBetween := func(e repo.Entry) bool { return e.Time().After(f.FileTime) == e.Time().Before(at) }
		if !slices.ContainsFunc(backups, isBetween) {
			near = append(near, f)
		}
	}
	return near
}

// adviseFiles adds the imported files near a point to its refusal. No time selects a file by itself: its date
// is only a claim, and it may be of another cluster.
func adviseFiles(ctx context.Context, inv *timeline.Inventory, p Point, refusal error) error {
	isNone := errors.Is(refusal, ErrNone)
	isOutside := fail.ExitCode(refusal) == fail.Unsafe && !errors.Is(refusal, changelog.ErrAmbiguous)
	if !isNone && (!isOutside || p.Time.IsZero()) {
		return refusal
	}
	h, err := inv.WholeHistory(ctx)
	if err != nil {
		return refusal
	}
	files, _ := datedFiles(ctx, inv, h) // the refusal matters more
	if timeline.OrderFiles(ctx, inv.Repo, files) != nil {
		return refusal
	}
	backups := slices.DeleteFunc(inv.Catalog.Backups(), func(e repo.Entry) bool {
		return slices.ContainsFunc(files, func(f timeline.Import) bool { return f.ID == e.ID })
	})
	at := p.Time
	if at.IsZero() {
		at = time.Now()
	}
	near := filesAround(files, backups, at)
	hasEarlier := slices.ContainsFunc(backups, func(e repo.Entry) bool { return e.Time().Before(at) })
	if hasEarlier { // a guess is no reason to prefer a file to them
		near = slices.DeleteFunc(near, func(f timeline.Import) bool { return f.IsGuess })
	}
	if len(near) == 0 {
		return refusal
	}
	found := &object.NearFilesError{Err: refusal, Asked: p.Time}
	for _, f := range near {
		found.Files = append(found.Files, object.NearFile{ID: f.ID, Time: f.FileTime, IsGuess: f.IsGuess})
	}
	if hasEarlier {
		found.Otherwise = fail.AdviceOf(refusal)
	}
	return fail.Hint(found, found.Advice(func(id object.SnapshotID) hint.Text {
		return hint.F("{steward restore plan --id %s}", id)
	}))
}

// fileNotes say that a point is a file of the archive, or that a file is nearer to its time than the point.
func fileNotes(ctx context.Context, inv *timeline.Inventory, p Point, l *Located) []string {
	inexact := l.Moment != nil && !l.Moment.Exact
	if !inexact && !timeline.IsImport(l.Snapshot) {
		return nil
	}
	files, _ := datedFiles(ctx, inv, inv.History) // no restore needs their dates
	for _, f := range slices.Backward(files) {
		switch {
		case object.IsArchive(f.Timeline) && f.ID == l.Snapshot.ID:
			return []string{fmt.Sprintf("backup %s is %s", f.ID, f)}
		case inexact && f.FileTime.After(l.At.Add(typedWithin)) && f.FileTime.Before(p.Time.Add(typedWithin)):
			return []string{fmt.Sprintf("an imported file of %s is nearer to that time; --id %s selects it",
				object.FormatFileDate(f.FileTime, f.IsGuess), f.ID)}
		}
	}
	return nil
}
