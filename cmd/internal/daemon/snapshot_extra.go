package daemon

import (
	"context"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// A restore writes every change since its snapshot. Once that is more than the database itself, an extra
// snapshot costs less than it saves.
const (
	extraEvery = time.Hour
	// smallLog is applied in about three seconds.
	smallLog = 256 << 20
)

// logGrowth describes the change log after the newest snapshot.
type logGrowth struct {
	snapshot *object.Manifest // nil until the store was read
	// before has this daemon's counters when it first saw the snapshot.
	before recorder.Status
	// uncounted are the stored bytes of the segments that the counters lack, such as another daemon's.
	uncounted int64
}

// measure takes a listing of the store, and this daemon's present counters.
func (g *logGrowth) measure(newest *object.Manifest, segs []object.Segment, now recorder.Status) {
	if g.snapshot == nil || g.snapshot.ID != newest.ID {
		g.snapshot, g.before = newest, now
	}
	g.uncounted = g.before.Sealed - now.Sealed
	for _, s := range segs { // a fold can begin before the snapshot
		after := float64(s.Last-newest.Database.Revision) / float64(s.Last-s.First+1)
		g.uncounted += int64(float64(s.Size) * min(max(after, 0), 1))
	}
}

// needsSnapshot reports whether an extra one is due. The store does not tell the size of a segment's
// content, so those of other daemons are taken to compress like this one's.
func (g *logGrowth) needsSnapshot(s recorder.Status, now time.Time) bool {
	if g.snapshot == nil || now.Sub(g.snapshot.ID.Time()) < extraEvery {
		return false
	}
	ratio := max(1, float64(s.Plain)/float64(max(1, s.Sealed)))
	plain := s.Plain - g.before.Plain + int64(float64(max(0, g.uncounted))*ratio)
	return plain > max(smallLog, g.snapshot.Database.Size)
}

func (c *changesState) measureLog(newest *object.Manifest, catalog *repo.Catalog) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.growth.measure(newest, catalog.SegmentsOf(newest.Timeline), c.statusLocked())
}

func (c *changesState) needsSnapshot(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.growth.needsSnapshot(c.statusLocked(), now)
}

// extraWork is optional work between two ticks.
type extraWork struct {
	isDue func(now time.Time) bool
	// done reports whether the store shows that it is needless.
	done func(ctx context.Context, now time.Time) (bool, error)
	run  func(ctx context.Context) error
}

// extraSnapshots returns nil if this daemon takes none.
func (c *cluster) extraSnapshots() *extraWork {
	if c.changes == nil || !c.cfg.Snapshot.Extra {
		return nil
	}
	return &extraWork{
		isDue: c.changes.needsSnapshot,
		done: func(ctx context.Context, now time.Time) (bool, error) {
			return c.repo.anySince(ctx, now.Add(-extraEvery), func(repo.Entry) bool { return true })
		},
		run: c.limited(func(ctx context.Context) error {
			log := c.log.With("job", "snapshot", "extra", "the change log has outgrown the database")
			_, err := takeBackup(ctx, c, log, true)
			return err
		}),
	}
}

// tryExtra does extra work that is due, under the lease of the ticks, and returns how long to leave it
// alone. Its failure is not the job's: every moment can still be restored, so it must page nobody.
func (r *runner) tryExtra(ctx context.Context, now time.Time) time.Duration {
	w := r.job.extra
	switch {
	case w == nil || !w.isDue(now):
		return 0
	case r.isPaused(ctx), r.job.impaired != nil && r.job.impaired(ctx):
		return time.Minute
	}
	defer r.after()
	turn := claim{tick: now, ttl: leaseFor(extraEvery), done: w.done, demanded: true}
	_, _, err := r.underLease(ctx, turn, w.run)
	if err != nil && ctx.Err() == nil {
		r.log.Warn("extra snapshot failed", "reason", reason(err), "error", err, "hint", hintOf(err))
	}
	return extraEvery
}
