package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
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
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/fromfile"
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
	session  *command.Session
	job      backup.ImportOptions
	archive  *timeline.Archive
	skipHash bool
	listed   time.Time
}

func (o *createOptions) importDirectory(ctx context.Context, s *command.Session) error {
	files, err := crondir.List(ctx, o.dir)
	if err != nil {
		return err
	}
	d := &dirImport{session: s, skipHash: o.file.SkipHashCheck, listed: time.Now()}
	if err := command.PrepareImport(ctx, s, &d.job); err != nil {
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
		report.add(s.Call, r)
	}
	report.excuseMembers()
	if err := retention.KeepGuesses(held, d.job.Repo.Documents(), report.markGuesses(d.archive)...); err != nil {
		return err
	}
	return report.conclude(s, len(inv.Catalog.Backups()) > 0)
}

// holdImport keeps a second import out, which would overwrite the dates that this one notes.
func holdImport(ctx context.Context, r *repo.Repo) (held context.Context, release func(), _ error) {
	l, outcome, err := coord.TakeLease(ctx, r.Store(), importLease,
		coord.LeaseClaim{Holder: command.Hostname(), Tick: time.Now(), TTL: importLeaseTTL})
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
	opened, err := (&fromfile.Options{Name: f.Path, SkipHashCheck: d.skipHash}).Open(ctx, d.session)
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
