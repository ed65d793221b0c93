package checkup

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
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
