package point

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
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
