package daemon

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/health/checkup"
)

// pageBackups is a repository as the page shows it.
type pageBackups struct {
	page.Backups
	// growing is the window that the recorder of timeline extends; nil if the log does not lead to its end.
	growing  *page.Range
	timeline object.Timeline
	taken    []page.Run // the newest snapshots, whoever has taken them
}

// pageOf returns a repository with the point that a restore would choose. After a break, that is not the
// newest one.
func pageOf(f *checkup.Facts, c datedCatalog) *pageBackups {
	id := object.SnapshotID(f.Backup.NewestID)
	if t, ok := f.History.Default(); ok && f.Newest != nil && f.Newest.Timeline != t {
		id = newestOn(t, f.Listing, c)
	}
	b := newPageBackups(f.Listing, c, string(id))
	file, isFile := f.History.ImportOf(id)
	if p := b.Newest; p != nil && isFile && file.IsSupplied() && p.At.Equal(p.Snapshot.At) {
		p.At, p.Imported = file.FileTime, true
	}
	b.markImported(f.History.Imports())
	b.taken = snapshotRuns(f.Listing, f.History)
	return b
}

// addKept adds the kept backups that the store has.
func (b *pageBackups) addKept(kept []retention.Keep, c *repo.Catalog) {
	c = timeline.WithArchive(c)
	for _, k := range kept {
		if e, _ := c.Find(k.ID); e.Complete() {
			b.Kept = append(b.Kept, page.Kept{ID: string(k.ID), Note: k.Note, Until: k.Until})
		}
	}
}

// markImported gives imported files their own dates.
func (b *pageBackups) markImported(imports []timeline.Import) {
	dates := map[string]time.Time{}
	for _, file := range imports {
		if file.IsSupplied() {
			dates[string(file.ID)] = file.FileTime
		}
	}
	for i := range b.Snapshots {
		s := &b.Snapshots[i]
		s.FileTime, s.Imported = dates[s.ID]
	}
}

// newestOn returns the newest backup of a timeline that is not known to be bad; "" if there is none.
func newestOn(t object.Timeline, l *backup.Listing, c datedCatalog) object.SnapshotID {
	for _, row := range allRows(l, c) {
		if row.Timeline == t && row.Good() {
			return row.ID
		}
	}
	return ""
}

// allRows returns the listed backups, and then the older ones, which are known by their names only.
func allRows(l *backup.Listing, c datedCatalog) []verify.Backup {
	rows := slices.Clone(l.Backups)
	for _, e := range slices.Backward(c.Backups()[:l.Older]) {
		rows = append(rows,
			verify.Backup{ID: e.ID, Timeline: e.Timeline, Revision: e.Revision, Time: e.Time()})
	}
	return rows
}

// newPageBackups converts a listing. newestID names the backup of its default point, if there is one.
func newPageBackups(l *backup.Listing, c datedCatalog, newestID string) *pageBackups {
	b := &pageBackups{Backups: page.Backups{Store: l.Store, Read: c.at, Bytes: l.Bytes}}
	var newest verify.Backup
	for _, row := range allRows(l, c) {
		s := page.Snapshot{
			ID: string(row.ID), Revision: int64(row.Revision), At: row.Time, Size: row.Size,
			Damaged: !row.Good() && !row.Unreadable, Unreadable: row.Unreadable,
			Timeline: row.Timeline.String(),
		}
		if b.Snapshots = append(b.Snapshots, s); s.ID == newestID {
			newest, b.Newest = row, &page.Point{Revision: s.Revision, At: s.At, Snapshot: s}
		}
		if row.Verified != nil {
			b.Verifications = append(b.Verifications, verificationCheck(row.Verified))
		}
	}
	slices.SortStableFunc(b.Verifications, func(a, b page.Check) int { return b.At.Compare(a.At) })
	for _, w := range l.AnyMoment.Windows {
		b.addWindow(w, newest, l.AnyMoment)
	}
	for _, g := range l.AnyMoment.Gaps {
		b.Gaps = append(b.Gaps, gapRange(g, l.AnyMoment.Windows, c.at))
	}
	return b
}

// addWindow adds a window. If it holds the newest backup, the newest restore point moves to its end.
func (b *pageBackups) addWindow(w backup.MomentWindow, newest verify.Backup, all *backup.AnyMoment) {
	r := page.Range{First: int64(w.From), Last: int64(w.To), From: w.FromTime, Until: w.Until}
	r.Timeline = w.Timeline.String()
	if r.Until.After(b.Read.Add(maxSkew)) || r.Until.Before(r.From) {
		r.Until = r.From // a wrong clock must not make a restore point look fresh
	}
	current := b.Newest != nil && slices.Contains(w.Snapshots, newest.ID)
	damaged := slices.ContainsFunc(w.Verified,
		func(v coord.VerifiedRange) bool { return !v.OK && v.Last > newest.Revision })
	switch {
	case current && damaged:
		r.Last, r.Until = b.Newest.Revision, b.Newest.At
		b.Gaps = append(b.Gaps, page.Range{
			First: r.Last + 1, Last: int64(w.To), From: r.Until, Until: b.Read,
			Reason: "a verification found damage in the change log",
		})
	case current:
		if b.Newest.Revision = r.Last; r.Until.After(b.Newest.At) {
			b.Newest.At = r.Until
		}
		if !slices.ContainsFunc(all.Recorded,
			func(t backup.RecordedThrough) bool { return t.Timeline == w.Timeline && t.Through > w.To }) {
			b.growing, b.timeline = &r, w.Timeline
		}
	}
	if w.Segments > 0 { // else it is a snapshot alone
		b.Windows = append(b.Windows, r)
	}
}

// gapRange dates a gap by the windows beside it. Without a later window it lasts until now.
func gapRange(g backup.MomentGap, windows []backup.MomentWindow, now time.Time) page.Range {
	r := page.Range{
		First: int64(g.From), Last: int64(g.To), From: now, Until: now,
		Reason: cmp.Or(g.Reason, "pruned, lost or not recorded"),
	}
	for _, w := range windows {
		switch {
		case w.Timeline != g.Timeline:
		case w.To+1 == g.From:
			r.From = cmp.Or(w.Until, w.FromTime)
		case w.From == g.To+1:
			r.Until = w.FromTime
		}
	}
	return r
}

// extendedBy returns the backups with the changes that this daemon's recorder has stored since the listing.
func (b *pageBackups) extendedBy(s recorder.Status) page.Backups {
	out := b.Backups
	if b.growing == nil || s.Timeline != b.timeline || int64(s.Through) < b.Newest.Revision ||
		!s.ThroughTime.After(b.Newest.At) {
		return out
	}
	out.Newest = &page.Point{Revision: int64(s.Through), At: s.ThroughTime, Snapshot: b.Newest.Snapshot}
	grown := *b.growing
	grown.Last, grown.Until = int64(s.Through), s.ThroughTime
	out.Windows = slices.DeleteFunc(slices.Clone(b.Windows),
		func(r page.Range) bool { return r == *b.growing })
	out.Windows = append(out.Windows, grown)
	return out
}

// unbrokenSince returns the status of this daemon's recorder if it has seen no gap since t and lacks no
// snapshot. It does not use the mark of another recorder, whose gaps this daemon does not see.
func (c *changesState) unbrokenSince(t time.Time, pending []demand) recorder.Status {
	if slices.ContainsFunc(pending, func(d demand) bool { return d.revision > 0 }) {
		return recorder.Status{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.broken == "" && c.lastGap.Before(t) {
		return c.statusLocked()
	}
	return recorder.Status{}
}

func verificationCheck(v *coord.Verification) page.Check {
	c := page.Check{
		At: v.At, Kind: "verification", Host: v.Host, OK: v.OK, Problem: v.Problem, Seconds: v.Seconds,
	}
	switch v.Level {
	case coord.LevelBytes:
		c.Kind = "verification of bytes"
	case coord.LevelDeep: // its own RestoreSeconds leave out the download
		c.Kind, c.RestoreSeconds = "deep verification", v.Seconds
	}
	return c
}

func drillChecks(drills []coord.Drill) (all []page.Check) {
	for _, d := range drills {
		all = append(all, page.Check{
			At: d.At, Kind: "drill", Host: d.Host, OK: d.OK, Problem: d.Problem, Seconds: d.Seconds,
			RestoreSeconds: d.RestoreSeconds,
		})
	}
	return all
}

// archiveAgain is how often the dates of unchanged files are read. Their notes are large, and seldom change.
const archiveAgain = time.Hour

// An archiveReader reads the files that were imported from directories, for the page.
type archiveReader struct {
	entries []repo.Entry
	at      time.Time
	files   []page.File
}

// read returns the files of a catalog. After an error, the page keeps the files that were read last.
func (a *archiveReader) read(ctx context.Context, r *repo.Repo, c *repo.Catalog) []page.File {
	entries := timeline.ArchiveOf(c).Backups()
	isSame := slices.EqualFunc(entries, a.entries, func(x, y repo.Entry) bool { return x.ID == y.ID })
	if isSame && time.Since(a.at) < archiveAgain {
		return a.files
	}
	archive, err := timeline.ReadArchive(ctx, r, c)
	if err != nil || timeline.OrderFiles(ctx, r, archive.Files) != nil {
		return a.files
	}
	*a = archiveReader{entries: entries, at: time.Now()}
	for _, f := range slices.Backward(archive.Files) {
		a.files = append(a.files, page.File{
			Name: f.Name, Revision: int64(f.Entry.Revision), Date: f.Time, IsGuess: f.IsGuess(),
		})
	}
	return a.files
}
