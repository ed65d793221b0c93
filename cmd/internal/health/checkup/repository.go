package checkup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

// searched is how many of the newest backups, and of their verifications, are usually read at most.
const searched = 30

// Facts is what a repository says about its backups. Package health judges Backup; the rest is for display.
type Facts struct {
	Backup  health.Backup
	Listing *backup.Listing
	History *timeline.History
	// Newest is the newest backup that counts, and Verified the last verification; nil if there is none.
	Newest   *object.Manifest
	Verified *coord.Verification
	// Jobs and Reports are what the daemons have published. Unusable are hosts whose reports do not count.
	Jobs     []coord.Daemon
	Reports  []coord.DaemonFindings
	Unusable []string
	// Memory is that of this machine's stewardd after these facts; zero if it does not know the store.
	Memory repo.Memory

	counts  []KeyCount // of recent snapshots
	founded time.Time  // when the surveyed cluster began empty, if that is known
}

// reader collects the facts of one repository.
type reader struct {
	*Facts
	repo    *repo.Repo
	catalog *repo.Catalog
}

// Read collects the facts of a repository, for every command and page that judges backups. The listing is one
// of the catalog, of any length; nil means that Read makes one. After an error, the facts are incomplete.
func Read(ctx context.Context, r *repo.Repo, c *repo.Catalog, l *backup.Listing) (*Facts, error) {
	rd := reader{repo: r, catalog: c, Facts: &Facts{
		Listing: l, Backup: health.Backup{Configured: true, Store: r.Store().String(), Read: time.Now()},
	}}
	for _, read := range []func(context.Context) error{
		rd.readBreaks, rd.readSnapshots, rd.readLost, rd.readVerification, rd.readLog,
	} {
		if err := read(ctx); err != nil {
			return rd.Facts, err
		}
	}
	for _, read := range []func(context.Context) error{
		rd.readRehearsal, rd.readDaemons, rd.readSenders, rd.readPause,
	} {
		if err := read(ctx); err != nil && !isUnusable(err) { // no restore needs these
			return rd.Facts, err
		}
	}
	rd.readDrop()
	for _, k := range c.Kits {
		if k.ID.Manifest {
			rd.Backup.Kits = append(rd.Backup.Kits, k.ID.Host)
			rd.Backup.KitVersions = append(rd.Backup.KitVersions, k.ID)
		}
	}
	rd.Backup.Kits, rd.Backup.Refusal = slices.Compact(rd.Backup.Kits), rd.findRefusal()
	return rd.Facts, nil
}

// readDaemons reads the daemons' reports. The strictest schedule among them says how old backups can be.
func (r reader) readDaemons(ctx context.Context) (err error) {
	if r.Reports, r.Unusable, err = r.repo.Marks().Findings(ctx); err != nil {
		return err
	}
	b := &r.Backup
	var configured time.Time
	records := false
	for _, d := range r.Reports {
		tighten(&b.MaxAge, d.BackupMaxAge)
		tighten(&b.VerifiedMaxAge, d.VerifiedMaxAge)
		if records = records || d.Records; d.BackupMaxAge > 0 && d.At.After(configured) {
			configured = d.At
		}
		b.Daemons = append(b.Daemons, health.Daemon{
			Host: d.Host, At: d.At, Snapshots: d.BackupMaxAge > 0, Records: d.Records,
			Verifies: d.VerifiedMaxAge > 0,
		})
	}
	// A change log that was turned off leaves its last mark behind.
	b.Recording = records || b.Recording && !configured.After(b.Through)
	r.Jobs, err = r.repo.Marks().Daemons(ctx)
	return err
}

func (r reader) readSenders(ctx context.Context) error {
	all, err := repo.ReadSettings(ctx, r.repo)
	facts := &r.Backup.Upkeep
	for _, m := range all {
		if r.Backup.Read.Sub(m.At) <= repo.SettingsLifetime {
			facts.Senders = append(facts.Senders,
				health.MessageSender{Host: m.Host, Notifies: m.Notifies, Pings: m.Pings})
		}
	}
	return err
}

// tighten lowers a limit to a number of seconds; 0 is no limit.
func tighten(limit *time.Duration, seconds int64) {
	if d := time.Duration(seconds) * time.Second; d > 0 && (*limit == 0 || d < *limit) {
		*limit = d
	}
}

func (r reader) readPause(ctx context.Context) error {
	p, err := r.repo.Marks().Pause(ctx)
	if p.Holds(r.Backup.Read) {
		r.Backup.PausedUntil, r.Backup.PausedWhy = p.Until, "from "+p.Host+": "+p.Reason
	}
	return err
}

// readLog adds how far the change log reaches, and its gaps and damage on the newest backup's timeline.
func (r reader) readLog(ctx context.Context) error {
	b, log := &r.Backup, r.Listing.AnyMoment
	for _, rec := range log.Recorded {
		if rec.Ended == "" && rec.Time.After(b.Through) {
			b.Recording, b.Through, b.ThroughRevision = true, rec.Time, int64(rec.Through)
		}
	}
	if r.Newest == nil {
		return nil
	}
	for _, w := range slices.Backward(log.Windows) {
		for _, v := range slices.Backward(w.Verified) {
			if w.Timeline == r.Newest.Timeline && !v.OK && !r.isHarmless(v) {
				b.DamagedLog = append(b.DamagedLog, health.DamagedRange{
					First: int64(v.First), Last: int64(v.Last), Problem: v.Problem, Found: v.At,
					Disagrees: v.Level == coord.LevelRebuilt,
				})
			}
		}
	}
	for _, g := range slices.Backward(log.Gaps) {
		if g.Timeline != r.Newest.Timeline {
			continue
		}
		stored, err := r.storedSince(ctx, g)
		if err != nil {
			return err
		}
		if !stored {
			b.Gaps = append(b.Gaps, health.Gap{
				Text: fmt.Sprintf("revisions %d to %d: %s", g.From, g.To, cmp.Or(g.Reason, "pruned, lost or not recorded")),
				Open: int64(g.To) >= b.NewestRevision,
			})
		}
	}
	return nil
}

// isHarmless reports whether a failed range lies before the newest backup, and may be due to a forged
// segment. Verifications read those too, but restores do not.
func (r reader) isHarmless(v coord.VerifiedRange) bool {
	return v.Last <= r.Newest.Database.Revision &&
		slices.ContainsFunc(r.catalog.SegmentsOf(r.Newest.Timeline), func(s object.Segment) bool {
			return s.First <= v.Last && s.Last >= v.First && !r.repo.Trust().Decides(r.repo.JudgeSegment(s))
		})
}

// storedSince reports whether a gap at the end of the log is none. The recorder's mark is read after the
// listing, so it can name a segment that the listing lacks.
func (r reader) storedSince(ctx context.Context, g backup.MomentGap) (bool, error) {
	reaches := func(s object.Segment) bool { return s.Last >= g.From }
	if g.Reason != "" || g.To < r.Newest.Database.Revision ||
		slices.ContainsFunc(r.catalog.SegmentsOf(g.Timeline), reaches) {
		return false, nil
	}
	again, err := repo.BackupCatalog(ctx, r.repo)
	return err == nil && slices.ContainsFunc(again.SegmentsOf(g.Timeline), reaches), err
}

// readRehearsal adds the state of the drills, and of the checks of the identity.
func (r reader) readRehearsal(ctx context.Context) error {
	out, l := &r.Backup.Rehearsal, r.Listing
	if d, ok := coord.LastProvenDrill(l.Drills); ok {
		out.Proven, out.RestoreSeconds = d.At, d.RestoreSeconds
	}
	if d, ok := coord.StandingDrillFailure(l.Drills); ok {
		out.Failure = fmt.Sprintf("%s on %s: %s", term.Time(d.At), d.Host, d.Problem)
	}
	id, ok := r.repo.Identity()
	if !ok || r.Newest == nil || !r.Newest.Object.Encrypted() {
		return nil
	}
	check, err := r.repo.Marks().LastIdentityCheck(ctx)
	if out.IdentitySince, out.IdentityChecked = check.At, !check.At.IsZero(); !out.IdentityChecked {
		out.IdentitySince = id.Created
	}
	return err
}

// openPlan returns the unfinished plan. It returns nil if there is none, and a status without a phase if that
// cannot be read.
func openPlan(ctx context.Context, r *repo.Repo) *plan.Status {
	board := r.Plans(plan.DocumentKind)
	id, err := plan.Newest(ctx, board)
	if err != nil {
		return &plan.Status{}
	}
	if id == "" {
		return nil
	}
	p, st, err := plan.Load(ctx, board, id)
	if err != nil {
		return &plan.Status{}
	}
	if st.Phase == "" || st.Phase.Finished() {
		return nil
	}
	return p.Status(st)
}
