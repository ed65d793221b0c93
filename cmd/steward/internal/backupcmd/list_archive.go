package backupcmd

import (
	"context"
	"math"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/term"
)

// archiveListing has the files that were imported from directories, the newest first.
type archiveListing struct {
	Files []archiveRow `json:"files"`
	// Older counts the files that are not shown.
	Older int `json:"older"`
}

type archiveRow struct {
	verify.Backup
	File     string    `json:"file,omitempty"`
	FileTime time.Time `json:"file_time,omitzero"`
	// IsGuess means that no prune removes the file until it is released.
	IsGuess bool `json:"guessed_date,omitempty"`
	// KeptUntil is when the retention policy begins to apply.
	KeptUntil time.Time `json:"kept_until"`
}

// listArchive returns nil if the repository has no archive.
func listArchive(ctx context.Context, r *repo.Repo, c *repo.Catalog, last int) (*archiveListing, error) {
	a, err := timeline.ReadArchive(ctx, r, c)
	if err != nil || len(a.Files) == 0 {
		return nil, object.ExceptRefusal(err) // the list must still show which IDs can be restored
	}
	if err := timeline.OrderFiles(ctx, r, a.Files); err != nil {
		return nil, err
	}
	l := new(archiveListing)
	if last > 0 {
		l.Older = max(0, len(a.Files)-last)
	}
	shown := a.Files[l.Older:]
	slices.Reverse(shown)
	l.Files = make([]archiveRow, len(shown))
	return l, point.Each(ctx, shown, func(ctx context.Context, i int, f timeline.ArchivedFile) (err error) {
		until := f.Entry.Time().Add(object.ArchiveKeptFor)
		l.Files[i] = archiveRow{File: f.Name, FileTime: f.Time, IsGuess: f.IsGuess(), KeptUntil: until}
		l.Files[i].Backup, err = verify.Inspect(ctx, r, c, f.Entry)
		return err
	})
}

func archiveTable(p *term.Page, l *archiveListing) {
	if l == nil {
		return
	}
	t := term.NewTable("imported file", "time", "+>revision", "+>size", "+>keys", "+etcd", "+kept until",
		"problem", "~name")
	room := roomForNames(p, l.Files)
	for _, f := range l.Files {
		problem := ""
		if f.Problem != "" {
			problem = "BAD"
			t.Note(string(f.ID), f.Problem)
		}
		until := f.KeptUntil.Format(time.DateOnly)
		if f.IsGuess {
			until = "released"
		}
		t.Row(f.ID, object.FormatFileDate(f.FileTime, f.IsGuess), f.Revision, term.Bytes(f.Size),
			term.Count(f.Keys), f.EtcdVersion, until, problem, term.Shortened(f.File, room))
	}
	if p.String() != "" {
		p.Line("")
	}
	p.Table(t)
	if hasGuess(l.Files) {
		p.Line("%s", keptUntilReleased)
	}
	if l.Older > 0 {
		p.Line("%s not shown: --all, or --last N", term.Counted(l.Older, "older file", "older files"))
	}
}

// roomForNames returns the columns that a terminal has beside the ID and the time. With longer names, the
// table would split in two.
func roomForNames(p *term.Page, files []archiveRow) int {
	const idAndTime, guess, problem, least = 50, 8, 9, 20
	if p.Width == 0 || p.Wide {
		return math.MaxInt
	}
	room := p.Width - idAndTime
	if slices.ContainsFunc(files, func(f archiveRow) bool { return f.Problem != "" }) {
		room -= problem
	}
	if hasGuess(files) {
		room -= guess
	}
	return max(room, least)
}

func hasGuess(files []archiveRow) bool {
	return slices.ContainsFunc(files, func(f archiveRow) bool { return f.IsGuess })
}
