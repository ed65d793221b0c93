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

// locateIn looks among imported files only for a point that names one, or for a revision that no live
// history has: they are dated by their import, whatever the age of their data.
func locateIn(ctx context.Context, r *repo.Repo, c *repo.Catalog, p Point, o Options) (*Located, error) {
	inv, err := timeline.InventoryOf(ctx, r, c)
	if err != nil {
		return nil, err
	}
	if len(inv.PassedOver) > 0 && p.Revision == 0 && (p.ID == "" || p.ID == Newest) {
		c = WithoutEntries(c, func(e repo.Entry) bool { return inv.PassedOver[e.ID] })
		inv.Catalog = c
	}
	h := inv.History
	live := WithoutEntries(c, func(e repo.Entry) bool { return h.Imported(e.ID) && h.Aside(e.Timeline) })
	among := live
	if p.ID != "" || p.Timeline != (object.Timeline{}) {
		among = c
	}
	if object.IsArchive(p.Timeline) && p.Revision != 0 {
		among = timeline.WithArchive(c)
	}
	out, recorded, err := locateAmong(ctx, r, among, inv, p, o)
	if err != nil && p.Revision != 0 && len(among.Entries) < len(c.Entries) {
		if file, marks, failed := locateAmong(ctx, r, c, inv, p, o); failed == nil {
			out, recorded, err = file, marks, nil
		}
	}
	if err != nil {
		return nil, adviseFiles(ctx, inv, p, err)
	}
	recorded.catalog = WithoutEntries(recorded.catalog, func(e repo.Entry) bool {
		_, isLive := live.Find(e.ID)
		return !isLive
	})
	out.Current, out.AsOf = recorded.currentBeside(out.Timeline), out.date(p, recorded.recorded)
	out.asked = p
	if err := out.compareUsers(ctx, inv, recorded.recorded); err != nil {
		return nil, err
	}
	if object.IsArchive(out.Timeline) {
		out.At = time.Time{} // it was not seen at its import
	}
	if timeline.IsImport(out.Snapshot) {
		if h, err = inv.WholeHistory(ctx); err != nil {
			return nil, err
		}
	}
	out.Notes = slices.Concat(out.Notes, breakNotes(h, out.Timeline), importNotes(h, p, out),
		fileNotes(ctx, inv, p, out), omissionNotes(live, p, out))
	return out, nil
}

// omissionNotes name the later data that a point lacks although it was asked for as the newest.
func omissionNotes(c *repo.Catalog, p Point, l *Located) []string {
	isLater := func(e repo.Entry) bool { return e.Timeline == l.Timeline && e.Revision > l.Revision }
	switch {
	case p.ID == Newest && p.Revision == 0 && l.Top > l.Revision:
		omitted := fmt.Sprintf("revisions %d to %d of the change log; --to-revision newest includes them",
			l.Revision+1, l.Top)
		if l.Top == l.Revision+1 {
			omitted = fmt.Sprintf("revision %d of the change log; --to-revision newest includes it", l.Top)
		}
		return []string{`"newest" is a snapshot alone, which leaves out ` + omitted}
	case p.Revision == object.RevisionMax && slices.ContainsFunc(c.Backups(), isLater):
		return []string{fmt.Sprintf(
			"backup %s leads no further than revision %d; without its ID, --to-revision newest reaches later data",
			l.Snapshot.ID, l.Revision)}
	}
	return nil
}

// breakNotes say on which side of each open break a timeline is.
func breakNotes(h *timeline.History, t object.Timeline) (notes []string) {
	if why := h.Unchecked(); why != "" {
		notes = append(notes, "data may be lost: "+why)
	}
	for _, b := range h.Open() {
		switch {
		case b.After.Timeline == t:
			notes = append(notes, fmt.Sprintf("this point is AFTER a break in history (%s); before it: %s",
				b.Cause, b.Before))
		case b.After.BackedUp() && !h.Aside(t):
			notes = append(notes, fmt.Sprintf("this point is before a break in history (%s); --timeline %s selects what followed",
				b.Cause, b.After.Timeline))
		case b.Stray == "" && !h.Aside(t):
			notes = append(notes, fmt.Sprintf("this point is before a break in history (%s)", b.Cause))
		}
	}
	return notes
}

// importNotes say that a point is an imported file, or that the default has passed over a new one.
func importNotes(h *timeline.History, p Point, l *Located) []string {
	all := h.Imports()
	i := slices.IndexFunc(all, func(file timeline.Import) bool { return file.ID == l.Snapshot.ID })
	if i >= 0 {
		return []string{fmt.Sprintf("backup %s is %s", all[i].ID, all[i])}
	}
	for _, file := range slices.Backward(all) {
		if p == (Point{}) && object.IsForkOf(l.Timeline, file.Timeline) {
			return []string{fmt.Sprintf("%s recorded other changes than the default; --timeline %s selects them",
				file.Member, file.Timeline)}
		}
		if p == (Point{}) && file.ID > l.Snapshot.ID && file.Member != "" {
			return []string{fmt.Sprintf("%s had other data than the default; --id %s selects it", file.Member, file.ID)}
		}
		if p == (Point{}) && file.ID > l.Snapshot.ID && h.Aside(file.Timeline) {
			return []string{fmt.Sprintf(
				"a file that was imported since may have older data, and is not the default; --id %s selects it", file.ID)}
		}
	}
	return nil
}

// typedWithin is how far a file's date can follow a time that means it: people leave out the seconds.
const typedWithin = time.Minute

// datedFiles returns the imported files that have a date, oldest first.
func datedFiles(ctx context.Context, inv *timeline.Inventory, h *timeline.History,
) ([]timeline.Import, error) {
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
