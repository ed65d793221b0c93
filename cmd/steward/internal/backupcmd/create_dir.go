package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/foreign/crondir"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

const (
	importLease    = object.CoordinationPrefix + "import.lease.json"
	importLeaseTTL = time.Minute
	// A file that fails within freshFor of its last write may be unfinished. It is watched for watchedFor.
	freshFor   = time.Minute
	watchedFor = 2 * time.Second
)

// A dirImport is one run of `backup create --from-dir`.
type dirImport struct {
	session  *command.Call
	job      backup.ImportOptions
	archive  *timeline.Archive
	skipHash bool
	listed   time.Time
}

func (o *createOptions) importDirectory(ctx context.Context, s *command.Call) error {
	files, err := crondir.List(ctx, o.dir)
	if err != nil {
		return err
	}
	d := &dirImport{session: s, skipHash: o.file.SkipHashCheck, listed: time.Now()}
	if err := session.PrepareImport(ctx, s.Session, &d.job); err != nil {
		return err
	}
	held, release, err := holdImport(ctx, d.job.Repo)
	if err != nil {
		return err
	}
	defer release()
	inv, err := timeline.InventoryOfBackups(held, d.job.Repo)
	if err != nil {
		return err
	}
	if d.archive, err = timeline.ReadArchive(held, d.job.Repo, inv.Catalog); err != nil {
		return err
	}
	report := &dirReport{Directory: o.dir, Files: []fileReport{}}
	for _, f := range files {
		r, err := d.importEntry(held, f)
		if err != nil {
			s.Note("stopped at %s; the same command continues from there", f.Name)
			return err
		}
		r.entry = f
		report.add(s, r)
	}
	report.excuseMembers()
	guesses := report.markGuesses(d.archive)
	if err := retention.KeepGuesses(held, d.job.Repo.Documents(), guesses...); err != nil {
		return err
	}
	return report.conclude(s, len(inv.Catalog.Backups()) > 0)
}

// holdImport keeps a second import out, which would overwrite the dates that this one notes.
func holdImport(ctx context.Context, r *repo.Repo) (held context.Context, release func(), _ error) {
	l, outcome, err := coord.TakeLease(ctx, r.Store(), importLease,
		coord.LeaseClaim{Holder: session.Hostname(), Tick: time.Now(), TTL: importLeaseTTL})
	switch {
	case errors.Is(err, store.Unsupported): // a store without conditional writes has no leases
		return ctx, func() {}, nil
	case err != nil:
		return nil, nil, err
	case outcome != coord.LeaseMine:
		return nil, nil, fail.Refused(fmt.Errorf("another import is running on %s", l.Status().Holder),
			"wait until it ends; if it was killed, try again in a minute")
	}
	held, stop := l.Hold(ctx)
	return held, func() {
		stop()
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_ = l.Release(cleanup) // or else it expires
	}, nil
}

// importEntry returns an error only if the other files would fail too, as with an unreachable store.
func (d *dirImport) importEntry(ctx context.Context, f crondir.File) (fileReport, error) {
	r := fileReport{File: f.Name, Result: fileIgnored, Reason: f.Ignored}
	same, isKnown := d.archive.WithStamp(f.Stamp)
	isNamed := same.Basis == crondir.ByModification && f.Date(f.Modified, d.listed).Basis == crondir.ByName
	if isKnown && !isNamed && !crondir.MayBeMisread(same.FileFacts, d.listed.Location()) {
		return r.stored(fileKnown, same), nil
	}
	if f.Ignored != "" {
		return r, nil
	}
	if f.Err != nil {
		return d.judgeFailure(ctx, f, f.Err)
	}
	opened, err := (&source.File{Name: f.Path, SkipHashCheck: d.skipHash}).Open(ctx, d.session.Session)
	if err != nil {
		return d.judgeFailure(ctx, f, err)
	}
	defer opened.Close()
	if f.Changed() {
		r.Reason = crondir.Unfinished
		return r, nil
	}
	date := f.Date(opened.Time, d.listed)
	r.DatedBy, r.Ambiguous = date.Basis, date.Ambiguous
	if !isKnown {
		same, isKnown = d.archive.WithDatabase(opened.SHA256)
	}
	if isKnown {
		if f.Corrects(same.FileFacts, date, d.listed.Location()) {
			if !same.Time.Equal(date.Time) {
				r.FormerTime = same.Time
			}
			same.Name, same.Time, same.Basis = f.Name, date.Time, date.Basis
		}
		same, err = d.archive.NoteCopy(ctx, same, f.Stamp)
		return r.stored(fileKnown, same), err
	}
	facts := crondir.FileFacts{
		Name: f.Name, Time: date.Time, Basis: date.Basis, SHA256: opened.SHA256, Stamps: []string{f.Stamp},
	}
	d.job.Addition = &backup.Addition{Archive: d.archive, File: opened, Facts: facts}
	m, err := backup.Import(ctx, d.job)
	if m == nil && fail.ExitCode(err) == fail.Wanting {
		return d.judgeFailure(ctx, f, err)
	}
	if err != nil {
		return r, err
	}
	return r.stored(fileImported, timeline.NewArchivedFile(m, facts)), nil
}

// judgeFailure tells a damaged snapshot from an unfinished one, and from a file that never was one.
func (d *dirImport) judgeFailure(ctx context.Context, f crondir.File, failure error) (fileReport, error) {
	r := fileReport{File: f.Name, Result: fileIgnored}
	if errors.Is(failure, foreign.ErrNoDatabase) && !foreign.ClaimsSnapshot(f.Name) {
		r.Reason = "not a snapshot"
		return r, nil
	}
	if d.listed.Sub(f.Modified) < freshFor {
		if err := wait.Sleep(ctx, time.Until(d.listed.Add(watchedFor))); err != nil {
			return r, err
		}
	}
	switch {
	case errors.Is(failure, fs.ErrNotExist):
		r.Reason = "removed meanwhile"
	case f.Err == nil && f.Changed():
		r.Reason = crondir.Unfinished
	default:
		r.Result = fileFailed
		r.Reason = term.Clean(failure.Error())
		r.advice = fail.AdviceOf(failure)
		if errors.Is(failure, foreign.ErrFormat) { // a pipe would lose the date
			r.advice = hint.Plain("unpack or decrypt it into a directory, keep its date, and import that directory")
		}
	}
	return r, ctx.Err()
}

type fileResult string

const (
	fileImported fileResult = "imported"
	fileKnown    fileResult = "already-imported"
	fileIgnored  fileResult = "ignored"
	fileFailed   fileResult = "failed"
)

// A fileReport says what became of one entry of an imported directory.
type fileReport struct {
	File     string            `json:"file"`
	Result   fileResult        `json:"result"`
	Reason   string            `json:"reason,omitempty"`
	ID       object.SnapshotID `json:"id,omitempty"`
	Revision object.Revision   `json:"revision,omitempty"`
	FileTime time.Time         `json:"file_time,omitzero"`
	// DatedBy is empty for a file that is not stored.
	DatedBy crondir.Basis `json:"dated_by,omitempty"`
	// IsGuess means that no prune removes the file until it is released.
	IsGuess bool `json:"guessed_date,omitempty"`
	// Ambiguous means that the name has a date with several readings.
	Ambiguous bool `json:"ambiguous_date,omitempty"`
	// FormerTime is the stored date that this import has replaced.
	FormerTime time.Time `json:"former_file_time,omitzero"`
	// KeptUntil is when the retention policy begins to apply.
	KeptUntil time.Time `json:"kept_until,omitzero"`

	advice hint.Text
	entry  crondir.File
}

func (r fileReport) stored(result fileResult, f timeline.ArchivedFile) fileReport {
	r.Result = result
	r.ID = f.Entry.ID
	r.Revision = f.Entry.Revision
	r.FileTime, r.DatedBy, r.IsGuess = f.Time, f.Basis, f.IsGuess()
	r.KeptUntil = f.Entry.ID.Time().Add(object.ArchiveKeptFor).UTC()
	return r
}

type dirReport struct {
	Directory string       `json:"directory"`
	Files     []fileReport `json:"files"`
}

// add also shows the progress.
func (d *dirReport) add(c *command.Call, r fileReport) {
	d.Files = append(d.Files, r)
	if r.Result == fileImported {
		c.Note("imported %s: revision %d of %s", r.File, r.Revision, object.FormatFileDate(r.FileTime, r.IsGuess))
	}
	if !r.FormerTime.IsZero() {
		c.Note("corrected the date of %s: %s, not %s", r.File, term.Time(r.FileTime), term.Time(r.FormerTime))
	}
}

// markGuesses returns the stored files whose dates are guesses. A later file can show that, or correct it.
func (d *dirReport) markGuesses(a *timeline.Archive) (guessed []object.SnapshotID) {
	byID := map[object.SnapshotID]timeline.ArchivedFile{}
	for _, f := range a.Files {
		if byID[f.Entry.ID] = f; f.IsGuess() {
			guessed = append(guessed, f.Entry.ID)
		}
	}
	for i, r := range d.Files {
		if f, ok := byID[r.ID]; ok {
			d.Files[i] = r.stored(r.Result, f)
		}
	}
	return guessed
}

// excuseMembers ignores each unusable data directory that has a stored snapshot beside it. kubespray puts the
// output of `etcdctl backup` there, which has no keys.
func (d *dirReport) excuseMembers() {
	hasSnapshot := map[string]bool{}
	for _, r := range d.with(fileImported, fileKnown) {
		hasSnapshot[filepath.Dir(r.entry.Path)] = true
	}
	for i, r := range d.Files {
		if r.Result == fileFailed && r.entry.IsMember() && hasSnapshot[filepath.Dir(r.entry.Path)] {
			d.Files[i].Result, d.Files[i].Reason = fileIgnored, "unusable data directory: the snapshot beside it was taken"
		}
	}
}

func (d *dirReport) with(results ...fileResult) []fileReport {
	return slices.DeleteFunc(slices.Clone(d.Files),
		func(r fileReport) bool { return !slices.Contains(results, r.Result) })
}

// conclude prints the result, and returns an error if a snapshot is missing from the store.
func (d *dirReport) conclude(s *command.Call, hasBackups bool) error {
	if err := s.Answer(d, d.print); err != nil {
		return err
	}
	stored, failed := d.with(fileImported, fileKnown), d.with(fileFailed)
	if len(stored) > 0 && !hasBackups {
		s.Note("the store has no backup of the running cluster yet: %s", hint.F("{steward backup create}"))
	}
	switch {
	case len(failed) > 0:
		return session.Wanting(failed[0].advice.Or(hint.Plain("fix or remove the file, and repeat the command")),
			"%s not imported", term.Counted(len(failed), "file was", "files were"))
	case len(stored) == 0:
		return session.Wanting("check the path; links are not followed", "no snapshot found in %s", d.Directory)
	}
	return nil
}

func (d *dirReport) print(p *term.Page) {
	fields := []string{"Imported", term.Counted(len(d.with(fileImported)), "file", "files")}
	if n := len(d.with(fileKnown)); n > 0 {
		fields = append(fields, "Skipped", term.Counted(n, "file", "files")+" that the store already has")
	}
	fields = append(fields, term.RepeatedFields("Ignored", describeByReason(d.with(fileIgnored)))...)
	var failures []string
	for _, r := range d.with(fileFailed) {
		if strings.Contains(r.Reason, r.File) {
			failures = append(failures, r.Reason)
		} else {
			failures = append(failures, r.File+": "+r.Reason)
		}
	}
	fields = append(fields, term.RepeatedFields("FAILED", failures)...)
	stored := d.with(fileImported, fileKnown)
	dated := slices.DeleteFunc(slices.Clone(stored), func(r fileReport) bool { return r.IsGuess })
	if len(dated) > 0 {
		first := slices.MinFunc(dated, func(a, b fileReport) int { return a.KeptUntil.Compare(b.KeptUntil) })
		slices.SortFunc(dated, func(a, b fileReport) int { return a.FileTime.Compare(b.FileTime) })
		fields = append(fields,
			"Dates", term.Time(dated[0].FileTime)+" to "+term.Time(dated[len(dated)-1].FileTime),
			"Kept", fmt.Sprintf("until %s; then the retention policy decides by these dates",
				first.KeptUntil.Format(time.DateOnly)))
	}
	if guessed := d.undated(); len(guessed) > 0 {
		lines := append(describeByReason(guessed), keptUntilReleased)
		fields = append(fields, term.RepeatedFields("Undated", lines)...)
	}
	if len(stored) > 0 {
		fields = append(fields, "Restore", "only with --id; the default restore point is unchanged")
	}
	p.Fields(fields...)
}

const keptUntilReleased = "a file whose date is a guess stays until `steward backup release ID`"

// undated returns the files whose dates are guesses, with the reason.
func (d *dirReport) undated() (files []fileReport) {
	for _, r := range d.Files {
		switch {
		case !r.IsGuess:
			continue
		case r.DatedBy == crondir.ByDirectory:
			r.Reason = "several files have the date of their directory"
		case r.Ambiguous:
			r.Reason = "ambiguous date in the name"
		default:
			r.Reason = "no clear date in the name"
		}
		files = append(files, r)
	}
	return files
}

// describeByReason returns one line for each reason. -o json names every file.
func describeByReason(files []fileReport) (lines []string) {
	for len(files) > 0 {
		first, before := files[0], len(files)
		files = slices.DeleteFunc(files, func(r fileReport) bool { return r.Reason == first.Reason })
		if more := before - len(files) - 1; more > 0 {
			first.File += fmt.Sprintf(" and %d more", more)
		}
		lines = append(lines, fmt.Sprintf("%s (%s)", first.File, first.Reason))
	}
	return lines
}
