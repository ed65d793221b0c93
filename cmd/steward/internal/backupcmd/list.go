package backupcmd

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// notesMax is how many notes of one kind are printed; -o json has all.
const notesMax = 5

type listOptions struct {
	last int
	all  bool
}

func listCommand() *command.Spec {
	o := &listOptions{last: command.DefaultRows}
	return &command.Spec{
		Name:    "list",
		Summary: "list what can be restored",
		Aliases: []string{"ls"},
		Help: `Lists the newest backups first, then the ranges in which any revision or time can
be restored (--to-revision, --to-time), and the gaps between them. Exits with 3 if there is nothing
to restore from.`,
		Details: `VERIFIED shows how well each was checked, and when: proven (as it was taken), bytes
(read back from the store), database (also decrypted), or deep (restored, as by a drill).

If copies are configured, their backups are listed too, and IN names the stores that have each. The
findings of "steward health" about the backups follow.`,
		Examples: []string{"steward backup list", "steward backup list --all -o wide"},
		Flags: []*command.Flag{
			command.Int(&o.last, "last", "show this `NUMBER` of the newest backups").Alias("n"),
			command.Bool(&o.all, "all", "show every backup"),
		},
		Uses: command.Store | command.Azure,
		Run:  o.run,
	}
}

func (o *listOptions) run(ctx context.Context, s *command.Call) error {
	last := o.last
	switch {
	case o.all && s.Given(&o.last):
		return s.Usage("--all and --last are mutually exclusive")
	case o.all:
		last = 0
	case last < 1:
		return s.Usage("--last %d: want 1 or more", last)
	}
	if len(s.Config.Stores().Spares()) > 0 {
		return listMerged(ctx, s, last)
	}
	return backupList(ctx, s, last)
}

// backupList lists a store without copies.
func backupList(ctx context.Context, s *command.Call, last int) error {
	r, err := s.Repository(ctx)
	if err != nil {
		return err
	}
	l, j, err := listJudged(ctx, s, r, last)
	if err != nil {
		return err
	}
	here := session.StandbyStatus(s.Session)
	if err := s.Answer(struct {
		*backup.Listing
		Standby  *health.Standby  `json:"standby,omitempty"`
		Findings []health.Finding `json:"findings,omitempty"`
		Archive  *archiveListing  `json:"archive,omitempty"`
		Kept     []retention.Keep `json:"kept,omitempty"`
	}{l, here, j.findings, j.archive, j.kept}, func(p *term.Page) {
		backupTable(p, l, j.history, time.Now())
		signersLine(p, slices.Values(l.Backups), func(b verify.Backup) trust.Verdict { return b.Signed })
		momentsTable(p, l, time.Now())
		command.DrillsLine(p, l.Drills, time.Now())
		command.StandbyLine(p, here, time.Now())
		keptTable(p, j.kept)
		archiveTable(p, j.archive)
		printListFindings(p, j.findings)
	}); err != nil {
		return err
	}
	noteUnlisted(s, l)
	return nothingToRestore(l, j.archive)
}

// nothingToRestore returns an error if no backup is good.
func nothingToRestore(l *backup.Listing, archive *archiveListing) error {
	switch {
	case l.Older > 0 || slices.ContainsFunc(l.Backups, verify.Backup.Good):
		return nil
	case slices.ContainsFunc(l.Backups, func(b verify.Backup) bool { return b.Unreadable }):
		return session.Wanting(damage.UnreadableHint(), "none of the backups in %s can be read now", l.Store)
	case len(l.Backups) > 0:
		return session.Wanting(hint.F("for details: {steward backup verify --all}"),
			"none of the backups in %s is good", l.Store)
	case archive != nil:
		return session.Wanting(hint.F("take a backup now: {steward backup create}"),
			"%s has only imported files, and no default restore point", l.Store)
	case l.ClusterID == "" && l.Objects == 0:
		return session.Wanting(
			hint.F("check --store and --cluster ({steward config show}), or take the first backup: {steward backup create}"),
			"nothing to restore from in %s", l.Store)
	}
	return session.Wanting(hint.F("take a backup now: {steward backup create}"),
		"nothing to restore from in %s", l.Store)
}

func backupTable(p *term.Page, l *backup.Listing, h *timeline.History, now time.Time) {
	if len(l.Backups) == 0 {
		return
	}
	imports := h.Imports()
	when, age := "time", "+>age"
	if slices.ContainsFunc(l.Backups, func(b verify.Backup) bool { return len(b.Stores) > 0 }) {
		when, age = "+time", ">age" // to make room for the stores
	}
	t := term.NewTable("id", when, age, ">revision", "+>size", "+>stored", "+>keys", "+etcd",
		"+timeline", "verified", "+signed by", "+locked until", "problem", "+made from", "~in")
	for _, b := range byOwnDates(l.Backups, imports) {
		size, keys, timelineText, locked, problem := "", "", "", "", ""
		if b.Size > 0 {
			size, keys = term.Bytes(b.Size), term.Count(b.Keys)
		}
		if l.Timelines > 1 {
			timelineText = b.Timeline.String()
		}
		if !b.LockedUntil.IsZero() {
			locked = term.Time(b.LockedUntil)
		}
		imported := slices.IndexFunc(imports, func(i timeline.Import) bool { return i.ID == b.ID })
		if b.Problem != "" {
			if problem = "BAD"; b.Unreadable {
				problem = verify.ResultUnreadable
			}
			t.Note(string(b.ID), b.Problem)
		} else if imported >= 0 {
			if imports[imported].Member != "" {
				problem = "another history"
			}
			note := imports[imported].String()
			if h.IsUndated(imports[imported]) {
				note += "; " + keptUntilReleased
			}
			t.Note(string(b.ID), note)
		} else if b.NoQuorum {
			problem = "no quorum"
			t.Note(string(b.ID), "taken without quorum: the last writes may be missing")
		}
		verification := command.VerificationWithDrills(b, l.Drills)
		verified := command.LastVerified(verification, h.Confirmation(b.ID), now)
		if b.Signed.State == trust.Revoked {
			verified = "REVOKED"
		}
		t.Row(b.ID, term.Time(b.Time), term.Age(now.Sub(b.Time)), b.Revision, size, term.Bytes(b.Stored),
			keys, b.EtcdVersion, timelineText, verified, b.Signed, locked, problem,
			b.MadeFrom, strings.Join(b.Stores, ", "))
	}
	p.Table(t)
}

// byOwnDates gives imported files their own dates in place of the time of their import, and moves them there.
// Those dates are guesses, so the files of one cluster follow their revisions.
func byOwnDates(rows []verify.Backup, imports []timeline.Import) []verify.Backup {
	rows = slices.Clone(rows)
	for _, file := range imports {
		from := slices.IndexFunc(rows, func(b verify.Backup) bool { return b.ID == file.ID })
		if from < 0 || file.FileTime.IsZero() || !file.IsSupplied() {
			continue
		}
		row := rows[from]
		row.Time = file.FileTime
		rows = slices.Delete(rows, from, from+1)
		to := slices.IndexFunc(rows, func(b verify.Backup) bool { return b.Time.Before(row.Time) })
		if to < 0 {
			to = len(rows)
		}
		rows = slices.Insert(rows, to, row)
	}
	slices.Reverse(rows)
	object.OrderFiles(rows, func(b verify.Backup) object.FilePosition {
		isFile := func(f timeline.Import) bool { return f.ID == b.ID && f.IsSupplied() }
		if !slices.ContainsFunc(imports, isFile) {
			return object.FilePosition{}
		}
		return object.FilePosition{Cluster: b.Timeline.Cluster.String(), Revision: b.Revision, IsGuess: true}
	})
	slices.Reverse(rows)
	return rows
}

// noteUnlisted reports what the tables do not show.
func noteUnlisted(c *command.Call, l *backup.Listing) {
	if l.Older > 0 {
		c.Note("%s not shown: --all, or --last N", term.Counted(l.Older, "older backup", "older backups"))
	}
	noteLoose(c, l.Unfinished, l.Missing, l.Strange)
	noteImplausible(c, l.Implausible, l.ImplausibleCount)
	if n := l.ForgedCount; n > 0 {
		c.Note("ignored %s that no trusted host signed, such as %s",
			term.Counted(n, "segment of the change log", "segments of the change log"), l.Forged[0])
	}
}

// noteImplausible reports objects that are ignored because their names are impossible.
func noteImplausible(c *command.Call, some []repo.Implausible, all int) {
	for _, o := range some[:min(len(some), notesMax)] {
		c.Note("ignored: %s: %s", o.Key, o.Problem)
	}
	if more := all - notesMax; len(some) > notesMax {
		c.Note("ignored %s", term.Counted(more, "more implausible object", "more implausible objects"))
	}
}

// noteLoose reports objects that lack their counterpart.
func noteLoose(c *command.Call, unfinished, missing []verify.Loose, strange []string) {
	if n := len(unfinished); n > 0 {
		newest := unfinished[n-1]
		c.Note("%s, the newest %s old (%s): prune removes them after a day",
			term.Counted(n, "unfinished upload", "unfinished uploads"), term.Age(time.Since(newest.Time)),
			newest.ID)
	}
	for _, m := range missing[:min(len(missing), notesMax)] {
		c.Note("backup %s of %s is LOST: its data object is missing", m.ID, term.Time(m.Time))
	}
	if more := len(missing) - notesMax; more > 0 {
		c.Note("%s", term.Counted(more, "more backup is LOST", "more backups are LOST"))
	}
	if n := len(strange); n > 0 {
		c.Note("%s not written by steward, such as %s", term.Counted(n, "object was", "objects were"),
			strange[0])
	}
}

// listMerged is backup list for a store with copies. A store that cannot be listed is a warning, as long as
// another one can.
func listMerged(ctx context.Context, s *command.Call, last int) error {
	names := session.StoreNames(s.Session)
	all, errs := make([]backup.Listed, len(names)), make([]error, len(names))
	sessions := make([]*session.Session, len(names))
	for i, name := range names {
		all[i].Name, sessions[i] = name, session.InStore(s.Session, name)
	}
	var j judgement
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			r, err := session.ReachRepository(ctx, sessions[i])
			if err == nil && name == copies.First {
				all[i].Listing, j, err = listJudged(ctx, s, r, last)
			} else if err == nil {
				all[i].Listing, err = backup.List(ctx, backup.ListOptions{Repo: r, Last: last})
			}
			if errs[i] = err; err != nil {
				all[i].Error = err.Error()
			}
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	m := backup.Merge(all, last)
	if m.Store != "" {
		if err := s.Answer(struct {
			*backup.Merged
			Findings []health.Finding `json:"findings,omitempty"`
			Archive  *archiveListing  `json:"archive,omitempty"`
			Kept     []retention.Keep `json:"kept,omitempty"`
		}{m, j.findings, j.archive, j.kept}, func(p *term.Page) {
			mergedPage(p, m, j.history, time.Now())
			command.DrillsLine(p, m.Drills, time.Now())
			command.StandbyLine(p, session.StandbyStatus(s.Session), time.Now())
			keptTable(p, j.kept)
			archiveTable(p, j.archive)
			printListFindings(p, j.findings)
		}); err != nil {
			return err
		}
		noteUnlisted(s, &m.Listing)
	}
	for i, l := range all {
		if l.Error != "" {
			s.Alert("store %s is not listed: %s", l.Name, l.Error)
		} else if l.Name == copies.First {
			s.Repos = append(s.Repos, sessions[i].Repos...)
		}
	}
	switch {
	case m.Store == "":
		return errs[0]
	case slices.ContainsFunc(m.Backups, func(b verify.Backup) bool { return len(b.Stores) > 0 }):
		return nil
	}
	return nothingToRestore(&m.Listing, j.archive)
}

func mergedPage(p *term.Page, m *backup.Merged, h *timeline.History, now time.Time) {
	backupTable(p, &m.Listing, h, now)
	signersLine(p, slices.Values(m.Backups), func(b verify.Backup) trust.Verdict { return b.Signed })
	for _, l := range m.Stores {
		if l.Listing == nil {
			continue
		}
		p.Line("")
		p.Line("Store %s (%s): %s", l.Name, l.Store,
			term.Counted(len(l.Backups)+l.Older, "backup", "backups"))
		momentsTable(p, l.Listing, now)
	}
}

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
