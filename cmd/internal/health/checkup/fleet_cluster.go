package checkup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/term"
)

// visitedDirectory is a directory: a cluster's, or one with further directories inside.
type visitedDirectory struct {
	dir    string
	row    *FleetRow
	inside []string
}

// visit reads a directory. A repository that has lost repository.json is recognized by its directories.
func (o *FleetOptions) visit(ctx context.Context, dir string, descend bool) visitedDirectory {
	v := visitedDirectory{dir: dir}
	parent, name := path.Split(dir)
	view := &fleetListing{st: o.Store, parent: parent, documents: map[string]fetchedDocument{}}
	if _, err := view.Get(ctx, name+"/repository.json", 0, -1); errors.Is(err, store.NotFound) {
		inside, err := directories(ctx, o.Store, dir, maxFleetDirectories)
		if err != nil {
			v.row = unreadableRow(dir, err)
			return v
		}
		if !slices.ContainsFunc(inside, isOfRepository) {
			for i := 0; descend && i < len(inside); i++ {
				v.inside = append(v.inside, dir+"/"+inside[i])
			}
			return v
		}
	}
	if o.wants(dir) {
		v.row = o.readCluster(ctx, view, dir)
	}
	return v
}

// directories returns the names of at most limit directories in a directory. Wrappers must not change keys.
func directories(ctx context.Context, st store.Store, dir string, limit int) ([]string, error) {
	switch s := st.(type) {
	case interface {
		Directories(ctx context.Context, dir string, limit int) ([]string, error)
	}:
		return s.Directories(ctx, dir, limit)
	case interface{ Unwrap() store.Store }:
		return directories(ctx, s.Unwrap(), dir, limit)
	}
	return nil, fmt.Errorf("%s cannot list directories", st)
}

func isOfRepository(directory string) bool {
	_, err := object.ParseTimeline(directory)
	return err == nil || directory+"/" == object.CoordinationPrefix
}

// readCluster returns the row of a repository. If keys are pinned and none of them has signed a backup, the
// row shows what the other keys claim, and says so.
func (o *FleetOptions) readCluster(ctx context.Context, view *fleetListing, dir string) *FleetRow {
	if err := view.load(ctx, path.Base(dir), ""); err != nil {
		return unreadableRow(dir, err)
	}
	policy, err := o.Trust()
	if err != nil {
		return unreadableRow(dir, err)
	}
	row := examineRepository(ctx, view, dir, policy)
	if !row.Pinned || row.Backup != nil {
		return row.conclude()
	}
	// The pins stay, so that a revoked key remains revoked.
	lenient := &trust.Policy{Ring: &trust.Ring{}}
	for _, p := range policy.Pins() {
		if lenient.Ring.AddMore(p.Pin); !p.Revoked.IsZero() {
			lenient.Ring.Revoke(p.Key, p.Revoked)
		}
	}
	claimed := examineRepository(ctx, view, dir, lenient)
	if b := claimed.Backup; b == nil || b.Signed.State != trust.Unknown || row.hasFinding(kindDamaged) ||
		row.hasFinding(string(health.BackupDamaged)) {
		return row.conclude()
	}
	claimed.Findings = slices.Insert(claimed.Findings, 0, FleetFinding{
		Severity: health.Warning, Kind: kindSignature,
		Text: "no pinned key has signed the newest backups: the row shows what unknown keys claim",
	})
	return claimed.conclude()
}

// examineRepository reads a repository with one policy.
func examineRepository(ctx context.Context, view *fleetListing, dir string, policy *trust.Policy) *FleetRow {
	row := newFleetRow(dir)
	r, err := repo.Open(ctx, view, path.Base(dir))
	if r == nil || errors.Is(err, object.ErrNewerFormat) {
		return unreadableRow(dir, err)
	}
	_, identified := r.Identity()
	if errors.Is(err, store.Unreadable) {
		row.add(health.Warning, kindUnreadable, "%v", err)
	} else if err != nil {
		row.add(health.Critical, kindDamaged, "new backups are refused: %v", err)
	}
	e := &fleetExamination{FleetRow: row, repo: r.Trusting(policy), view: view}
	if failed := e.readAll(ctx); failed != nil {
		row.add(health.Warning, kindUnreadable, "%v", failed)
	}
	if err == nil && !identified && row.Backup != nil {
		row.add(health.Warning, kindDamaged, "repository.json is missing")
	}
	return row
}

// fleetExamination fills the row of one repository.
type fleetExamination struct {
	*FleetRow
	repo *repo.Repo
	view *fleetListing
}

// readAll reads everything that a row shows. After an error, the row has what was read before.
func (e *fleetExamination) readAll(ctx context.Context) error {
	warning, err := e.repo.Signers().Apply(ctx)
	if err != nil {
		return err
	}
	if warning != "" {
		e.add(health.Warning, kindSignature, "%s", warning)
	}
	e.Pinned = e.repo.Trust().Decided()
	c, err := repo.RecentCatalog(ctx, e.repo, object.RevisionMax)
	if err != nil {
		return err
	}
	l, err := backup.List(ctx, backup.ListOptions{Repo: e.repo, Catalog: c, Last: 1})
	if err != nil {
		return err
	}
	e.Objects, e.Bytes = l.Objects, l.Bytes
	f, err := Read(ctx, e.repo, c, l)
	if e.setColumns(f); err != nil {
		return err
	}
	now := f.Backup.Read
	for _, found := range health.Judge(health.Input{
		Now: now, Backup: &f.Backup, Jobs: status.Failing(f.Jobs, coord.Daemon{}, now),
	}) {
		if found.Severity == health.Critical && found.Kind != health.BackupMissing {
			found.Text += ": " + found.Evidence
		}
		e.addFinding(FleetFinding{
			Severity: found.Severity, Kind: string(found.Kind), Member: found.Member, Text: found.Text,
		})
	}
	e.noteUnlisted(l)
	e.noteIgnored()
	return e.addReports(f)
}

func (e *fleetExamination) setColumns(f *Facts) {
	if f.Listing == nil {
		return
	}
	if drills := f.Listing.Drills; len(drills) > 0 {
		e.Drill = &drills[0]
		if d, failed := coord.StandingDrillFailure(drills); failed {
			e.Drill = &d
		}
	}
	if v := f.Verified; v != nil {
		v.Problem = strings.ToValidUTF8(v.Problem[:min(len(v.Problem), maxRowText)], "")
		v.Host = strings.ToValidUTF8(v.Host[:min(len(v.Host), maxRowText)], "")
		e.Verified = v
	}
	m, b := f.Newest, f.Backup
	if m == nil {
		return
	}
	e.Backup = &FleetBackup{ID: m.ID, Time: b.Newest, Revision: m.Database.Revision, Signed: m.Signed}
	e.Backup.Confirmation = f.History.Confirmation(m.ID)
	e.Recorded, e.RecordedRevision = b.Through, object.Revision(b.ThroughRevision)
	for _, w := range f.Listing.AnyMoment.Windows {
		if w.Timeline == m.Timeline && !e.Recorded.IsZero() && !w.FromTime.IsZero() {
			e.WindowFrom, e.WindowUntil = w.FromTime, w.Until
			if w.Until.Before(w.FromTime) || w.Until.After(b.Read.Add(object.SkewMax)) {
				e.WindowUntil = w.FromTime
			}
		}
	}
}

// addReports adds the daemons' findings.
func (e *fleetExamination) addReports(f *Facts) error {
	if n := len(f.Unusable); n > 0 {
		e.add(health.Warning, kindSilent, "%s damaged, unreadable or not trusted, such as that of %s",
			term.Counted(n, "daemon's report is", "daemons' reports are"), f.Unusable[0])
	}
	surveyed := false
	for _, d := range f.Reports {
		if (health.Daemon{At: d.At}).Silent(f.Backup.Read) {
			continue
		}
		e.Daemons, surveyed = append(e.Daemons, d.Host), surveyed || d.Surveys
		for _, found := range d.Findings {
			published := FleetFinding{Kind: found.Kind, Member: found.Member, Text: found.Text, Host: d.Host}
			if err := published.Severity.UnmarshalText([]byte(found.Severity)); err != nil {
				return err
			}
			e.addFinding(published)
		}
	}
	slices.Sort(e.Daemons)
	if !surveyed {
		e.add(health.Info, kindSilent, "the state of the members is unknown: no daemon publishes it")
	}
	return nil
}

// noteUnlisted reports the objects that a restore passes over. Other commands print such notes to stderr.
func (e *fleetExamination) noteUnlisted(l *backup.Listing) {
	if n := len(l.Missing); n > 0 {
		e.add(health.Warning, kindDamaged, "the data of %s is missing", term.Counted(n, "backup", "backups"))
	}
	if n := l.ImplausibleCount; n > 0 {
		e.add(health.Warning, kindDamaged, "ignored %s", term.Counted(n, "object with an impossible name",
			"objects with impossible names"))
	}
	if n := l.ForgedCount; n > 0 {
		e.add(health.Warning, kindSignature, "ignored %s that no trusted host has signed",
			term.Counted(n, "segment", "segments"))
	}
	for _, b := range l.Backups {
		if b.Signed.State == trust.Forged || b.Signed.State == trust.Revoked {
			e.add(health.Warning, kindSignature, "ignored backup %s (%s)", b.ID, b.Signed)
		}
	}
}

// noteIgnored reports the marks that their readers have passed over: one of them may hold bad news.
func (e *fleetExamination) noteIgnored() {
	for _, o := range e.repo.Documents().Ignored() {
		severity := health.Warning
		if o.Signed.State == trust.Unknown && o.Signed.Host != "" {
			severity = health.Info // a master's verification, where only verifiers count
		}
		e.add(severity, kindSignature, "ignored %s (%s)", o.Key, o.Signed)
	}
	for key, doc := range e.view.readSoFar() {
		_, key, _ = strings.Cut(key, "/")
		switch {
		case !strings.HasPrefix(key, object.CoordinationPrefix), errors.Is(doc.err, store.NotFound):
		case doc.err != nil:
			e.add(health.Warning, kindUnreadable, "%v", doc.err)
		default:
			if problem := verify.CheckSealed(key, doc.content); problem != "" {
				e.add(health.Warning, kindDamaged, "%s: %s", key, problem)
			}
		}
	}
}
