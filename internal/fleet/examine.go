package fleet

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/status"
	"etcd-steward/internal/term"
	"etcd-steward/membership/health"
)

const (
	// searched is how many of the newest backups, and of the newest verified ones, are read at most.
	searched = 30
	// silentAfter is three times the interval at which a daemon repeats its findings.
	silentAfter = 3 * time.Hour
)

// examination fills the row of one repository.
type examination struct {
	*Row
	repo *repo.Repo
	view *listing
	now  time.Time
	// backups is what package health judges, as it does for `steward health`.
	backups health.Backup
}

// readAll reads everything that a row shows. After an error, the row has what was read before.
func (e *examination) readAll(ctx context.Context) error {
	warning, err := e.repo.Signers().Apply(ctx)
	if err != nil {
		return err
	}
	if warning != "" {
		e.add(health.Warning, kindSignature, "%s", warning)
	}
	e.Pinned = e.repo.Trust().Decided()
	for _, read := range []func(context.Context) error{
		e.readBackups, e.readReports, e.readDrills, e.readPause,
	} {
		if err := read(ctx); err != nil {
			return err
		}
	}
	daemons, err := e.repo.Marks().Daemons(ctx) // older daemons publish nothing else
	if err != nil {
		return err
	}
	e.backups.Configured = true
	for _, f := range health.Judge(health.Input{
		Now: e.now, Backup: &e.backups, Jobs: status.Failing(daemons, marks.Daemon{}, e.now),
	}) {
		e.addFinding(Finding{Severity: f.Severity, Kind: string(f.Kind), Member: f.Member, Text: f.Text})
	}
	e.noteIgnored()
	return nil
}

// counts reports whether a backup can be restored, as far as its documents say.
func (e *examination) counts(b verify.Backup) bool {
	return b.Good() && e.repo.Trust().Decides(b.Signed) && !b.Time.After(e.now.Add(object.SkewMax))
}

// readBackups reads the newest backup that counts, and the change log's extent.
func (e *examination) readBackups(ctx context.Context) error {
	l, err := backup.List(ctx, backup.ListOptions{Repo: e.repo, Last: 1})
	if err == nil && l.Older > 0 && !e.counts(l.Backups[0]) {
		l, err = backup.List(ctx, backup.ListOptions{Repo: e.repo, Last: searched})
	}
	if err != nil {
		return err
	}
	e.Objects, e.Bytes = l.Objects, l.Bytes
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
	i := slices.IndexFunc(l.Backups, e.counts)
	if len(l.Backups) > 0 && i != 0 {
		e.noteSkipped(l.Backups[0])
	}
	if i >= 0 {
		b := l.Backups[i]
		e.Backup = &Backup{ID: b.ID, Time: b.Time, Revision: b.Revision, Signed: b.Signed}
		e.backups.Newest = b.Time
		if b.Signed.State == trust.Unsigned {
			e.add(health.Warning, kindSignature, "the newest backup is not signed")
		}
		e.setMoments(l.AnyMoment, b)
	}
	return e.readVerification(ctx)
}

// noteSkipped reports why the newest backup does not count.
func (e *examination) noteSkipped(b verify.Backup) {
	switch {
	case !b.Good():
		e.add(health.Critical, kindDamaged, "the newest backup is bad: %s", b.Problem)
	case !e.repo.Trust().Decides(b.Signed):
		e.add(health.Warning, kindSignature, "no trusted host has signed the newest backup, %s (%s)", b.ID,
			b.Signed)
	default:
		e.add(health.Warning, "clock", "the newest backup, %s, is dated in the future", b.ID)
	}
}

// setMoments sets how far the change log reaches, and the last window on the timeline of the newest backup.
func (e *examination) setMoments(a *backup.AnyMoment, newest verify.Backup) {
	for _, r := range a.Recorded {
		if r.Ended == "" && r.Time.After(e.Recorded) {
			e.Recorded, e.RecordedRevision = r.Time, r.Through
			e.backups.Recording, e.backups.Through = true, r.Time
		}
	}
	for _, w := range a.Windows {
		if w.Timeline == newest.Timeline && !e.Recorded.IsZero() && !w.FromTime.IsZero() {
			e.WindowFrom, e.WindowUntil = w.FromTime, w.Until
			if w.Until.Before(w.FromTime) || w.Until.After(e.now.Add(object.SkewMax)) {
				e.WindowUntil = w.FromTime
			}
		}
		for _, v := range w.Verified {
			switch {
			case v.OK || w.Timeline != newest.Timeline:
			case v.Last > newest.Revision:
				e.add(health.Critical, "verify-failed", "the change log is damaged after the newest backup")
			default:
				e.add(health.Warning, "verify-failed", "the change log is damaged before the newest backup")
			}
		}
	}
	for _, g := range slices.Backward(a.Gaps) {
		if g.Timeline == newest.Timeline {
			e.backups.Gaps = append(e.backups.Gaps, health.Gap{Open: g.To >= newest.Revision})
		}
	}
}

// readVerification reads the verification of the newest backup that has one that counts.
func (e *examination) readVerification(ctx context.Context) error {
	listed, err := sealed.List(ctx, e.repo.Documents(), marks.VerifiedPrefix, marks.ParseVerifiedKey)
	if err != nil {
		return err
	}
	for _, mark := range slices.Backward(listed[max(0, len(listed)-searched):]) {
		v, ok, err := e.repo.Marks().Verification(ctx, mark.ID)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		if v.At.After(mark.Modified.Add(object.SkewMax)) {
			v.At = mark.Modified
		}
		v.Problem = strings.ToValidUTF8(v.Problem[:min(len(v.Problem), maxText)], "")
		v.Host = strings.ToValidUTF8(v.Host[:min(len(v.Host), maxText)], "")
		e.Verified, e.backups.Verified, e.backups.VerifiedOK = &v, v.At, v.OK
		break
	}
	return nil
}

// readReports adds the daemons' findings. The strictest schedule among them says how old backups may be.
func (e *examination) readReports(ctx context.Context) error {
	reports, unusable, err := e.repo.Marks().Findings(ctx)
	if err != nil {
		return err
	}
	if n := len(unusable); n > 0 {
		e.add(health.Warning, kindSilent, "%s damaged, unreadable or not trusted, such as that of %s",
			term.Counted(n, "daemon's report is", "daemons' reports are"), unusable[0])
	}
	surveyed := false
	for _, d := range reports {
		tighten(&e.backups.MaxAge, d.BackupMaxAge)
		tighten(&e.backups.VerifiedMaxAge, d.VerifiedMaxAge)
		e.backups.Recording = e.backups.Recording || d.Records
		if age := e.now.Sub(d.At); age > silentAfter {
			e.add(health.Warning, kindSilent, "stewardd on %s last reported %s ago", d.Host, term.Age(age))
			continue
		}
		e.Daemons, surveyed = append(e.Daemons, d.Host), surveyed || d.Surveys
		for _, f := range d.Findings {
			published := Finding{Kind: f.Kind, Member: f.Member, Text: f.Text, Host: d.Host}
			if err := published.Severity.UnmarshalText([]byte(f.Severity)); err != nil {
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

// tighten lowers a limit to a number of seconds; 0 is no limit.
func tighten(limit *time.Duration, seconds int64) {
	if d := time.Duration(seconds) * time.Second; d > 0 && (*limit == 0 || d < *limit) {
		*limit = d
	}
}

func (e *examination) readDrills(ctx context.Context) error {
	drills, err := e.repo.Marks().Drills(ctx)
	if err != nil || len(drills) == 0 {
		return err
	}
	e.Drill = &drills[0]
	if d, failed := marks.StandingFailure(drills); failed {
		e.Drill = &d
		e.add(health.Critical, "drill-failed", "a drill failed: %s", d.Problem)
	}
	return nil
}

func (e *examination) readPause(ctx context.Context) error {
	p, err := e.repo.Marks().Pause(ctx)
	if p.Holds(e.now) {
		e.backups.PausedUntil = p.Until
	}
	return err
}

// noteIgnored reports the marks that their readers have passed over: one of them may hold bad news.
func (e *examination) noteIgnored() {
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
