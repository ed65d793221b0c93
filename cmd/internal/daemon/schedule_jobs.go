package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
)

// Limits of one attempt. The stall timeout ends a snapshot without progress much earlier.
const (
	snapshotLimit = 6 * time.Hour
	pruneLimit    = 2 * time.Hour
	verifyLimit   = 12 * time.Hour
	otherRetries  = 3 // of all jobs but snapshots
)

// jobs returns the scheduled jobs of the cluster.
func (c *cluster) jobs() []job {
	at := c.cfg.Schedules()
	jitter := time.Duration(c.cfg.Snapshot.Jitter)
	// Daemons that cannot decrypt check less, so they must not take the ticks of those that can.
	check := "verify-bytes"
	if c.canDecrypt() {
		check = "verify-database"
	}
	var first <-chan struct{}
	if c.changes != nil {
		first = c.begun
	}
	var due []job
	for _, j := range append([]job{
		{
			name: "snapshot", schedule: at.Snapshot, retries: c.cfg.Snapshot.Retries, limit: snapshotLimit,
			done: func(ctx context.Context, tick time.Time) (bool, error) { // c.repo is not set yet
				return c.repo.streamedSince(ctx, tick)
			},
			run: c.snapshot, demands: c.state.demands, met: c.demandsMet, first: first, urgent: c.unprotected,
			impaired: c.lacksQuorum, progress: &c.progress, extra: c.extraSnapshots(),
		},
		{
			name: "compact", schedule: at.Compact, retries: otherRetries, limit: verifyLimit,
			run: c.withBackups(c.compact),
		},
		{
			name: "prune", schedule: at.Prune, retries: otherRetries, limit: pruneLimit,
			run: c.withBackups(c.prune),
		},
		{
			name: check, schedule: at.Verify, retries: otherRetries, limit: verifyLimit,
			run: c.withBackups(func(ctx context.Context) error { return c.verify(ctx, nil) }),
		},
		{
			name: "verify-deep", schedule: at.Deep, retries: otherRetries, limit: verifyLimit,
			run: c.withBackups(func(ctx context.Context) error { return c.verify(ctx, c.boot) }),
		},
		{
			name: "drill", schedule: at.Drill, retries: otherRetries, limit: verifyLimit,
			run: c.withBackups(func(ctx context.Context) error { return runDrill(ctx, c) }),
		},
		defragJob(c),
	}, copyJobs(c)...) {
		if j.run, j.jitter = c.limited(j.run), jitter; !j.schedule.IsNever() {
			due = append(due, j)
		}
	}
	return due
}

// limited applies limits.disk to work.
func (c *cluster) limited(work func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error { return work(disk.WithWriteLimit(ctx, c.disk)) }
}

// unprotected reports whether there is no backup at all.
func (c *cluster) unprotected(ctx context.Context) bool {
	if c.state.hasBackups() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, observeLimit)
	defer cancel()
	some, err := c.repo.hasBackup(ctx)
	return err == nil && !some
}

func (c *cluster) canDecrypt() bool { return len(c.identities) > 0 || c.unencrypted }

func (c *cluster) snapshot(ctx context.Context) error {
	id, err := takeBackup(ctx, c, c.log.With("job", "snapshot"), false)
	c.state.job("snapshot").noteBackup(id)
	return err
}

func takeBackup(ctx context.Context, c *cluster, log *slog.Logger, isExtra bool) (object.SnapshotID, error) {
	c.awaitLossNoted(ctx)
	log.Info("taking a backup")
	logStage, job := stages(log), c.state.job("snapshot")
	m, err := backup.Create(ctx, backup.CreateOptions{
		Repo: c.repo.Repo, Cluster: c.etcd, Unencrypted: c.unencrypted, Host: c.host, Scheduled: true,
		Extra: isExtra,
		Progress: func(stage string, done, total int64) {
			c.progress.Add(1)
			job.moved.Store(new(time.Now()))
			logStage(stage, done, total)
		},
		Differs:    func(warning string) { log.Error("members hold different data", "detail", warning) },
		Uncompared: func(warning string) { log.Warn("members not compared", "detail", warning) },
		Spool: snapshot.SpoolOptions{
			Dir: c.spool, Recipients: c.recipients,
			StallTimeout: time.Duration(c.cfg.Snapshot.StallTimeout),
			LimitLifted:  func(why string) { log.Warn("disk limit lifted for this snapshot", "reason", why) },
			Repeated:     func(why string) { log.Warn("snapshot repeated with a raw copy", "reason", why) },
		},
		Chosen: func(m snapshot.Member) {
			log.Info("streaming", "member", m.Name, "endpoint", m.Endpoint, "note", m.Note)
		},
		Began: func(t object.Timeline, why string) {
			log.Warn("new timeline begun", "timeline", t.String(), "reason", why)
		},
	})
	if err != nil {
		return "", etcdError{err} // reason checks for other causes first
	}
	log.Info("backup done", "id", m.ID, "revision", m.Database.Revision, "keys",
		m.Database.Keys, "bytes", m.Database.Size, "stored", m.Object.Size, "member", m.Source.MemberName,
		"stream_seconds", m.Source.Seconds)
	return m.ID, nil
}

// compact creates a full snapshot from the newest one and the change log.
func (c *cluster) compact(ctx context.Context) error {
	log := c.log.With("job", "compact")
	out, err := backup.Compact(ctx, backup.CompactOptions{
		Repo: c.repo.Repo, Identities: c.identities, Recipients: c.recipients, Unencrypted: c.unencrypted,
		Scratch: filepath.Join(c.spool, "scratch"),
		Host:    c.host, Progress: stages(log),
	})
	if open, ok := errors.AsType[*point.UndecidedError](err); ok { // the default history has no new changes
		out, err = &backup.Compacted{Nothing: open.Error()}, nil
	}
	if err != nil {
		return err
	}
	if out.Nothing != "" {
		log.Info("nothing to compact", "why", out.Nothing)
		return nil
	}
	m := out.Backup
	c.state.job("compact").noteBackup(m.ID)
	log.Info("compacted", "id", m.ID, "revision", m.Database.Revision, "from", out.From,
		"from_revision", out.FromRevision, "segments", out.Segments, "stored", m.Object.Size, "seconds",
		m.MadeFrom.Seconds, "proven_by_member", m.MadeFrom.Proof != nil)
	for _, n := range out.Notes {
		log.Info("compaction note", "id", m.ID, "note", n)
	}
	return nil
}

// withBackups returns work on the backups that exist, if there are any. Its error is errNotAllowed if the
// store's credentials do not allow the work.
func (c *cluster) withBackups(work func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if some, err := c.repo.hasBackup(ctx); err != nil || !some {
			return err
		}
		err := work(ctx)
		if errors.Is(err, store.Denied) {
			return fmt.Errorf("%w: %w", errNotAllowed, err)
		}
		return err
	}
}

// stages logs the beginning and end of each stage.
func stages(log *slog.Logger) point.Progress {
	var mu sync.Mutex
	begun, ended := map[string]bool{}, map[string]bool{}
	return func(stage string, done, total int64) {
		mu.Lock()
		defer mu.Unlock()
		if !begun[stage] {
			begun[stage] = true
			log.Debug("stage begins", "stage", stage, "total", total)
		}
		if done == total && total > 0 && !ended[stage] {
			ended[stage] = true
			log.Debug("stage ends", "stage", stage, "total", total)
		}
	}
}

// prune removes what retention does not keep.
func (c *cluster) prune(ctx context.Context) error {
	return pruneIn(ctx, c, c.repo.Repo, c.log.With("job", "prune"))
}

func pruneIn(ctx context.Context, c *cluster, r *repo.Repo, log *slog.Logger) error {
	for _, warning := range c.cfg.RetentionWarnings(time.Now()) {
		log.Warn("retention may be mistyped", "problem", warning)
	}
	res, err := pruning.Scheduled(ctx, c.cfg, c.canDecrypt(), verify.Options{
		Repo: r, Identities: c.identities, Scratch: filepath.Join(c.spool, "scratch"), Host: c.host,
		Progress: stages(log),
	})
	if err != nil {
		return err
	}
	log.Info("pruned", "kept", len(res.Keep), "removed", res.Removed, "freed", res.Freed,
		"left", len(res.Left), "segments_removed", res.SegmentsRemoved, "segments_locked", res.SegmentsLocked)
	if res.Unverified > 0 {
		log.Warn("backups kept because newer ones are not verified", "count",
			res.Unverified, "hint", "see docs/backup/backups.md for the backups that count")
	}
	for _, l := range res.Left {
		log.Info("backup not removed yet", "id", l.ID, "why", l.Kept, "locked_until", l.LockedUntil)
	}
	return nil
}

// verify checks the newest backup, kept backups that were never decrypted, segments that were never read, and
// all small documents of the repository.
func (c *cluster) verify(ctx context.Context, boot verify.Boot) error {
	log := c.log.With("job", "verify")
	o := verify.Options{
		Repo: c.repo.Repo, IDs: []object.SnapshotID{point.Newest}, Identities: c.identities,
		Scratch: filepath.Join(c.spool, "scratch"), Boot: boot, Host: c.host,
		Progress: stages(log),
	}
	if c.canDecrypt() && boot == nil { // prune relies only on backups that were decrypted
		policy := c.cfg.Policy()
		o.Kept = &policy
	}
	defer c.observer.Recheck() // the findings must show what the verification has seen
	rep, err := verify.Run(ctx, o)
	if err != nil {
		return err
	}
	for _, v := range rep.Backups {
		log.Info("verified", "id", v.ID, "level", v.Level, "ok", v.OK, "problem", v.Problem, "bytes", v.Bytes,
			"seconds", v.Seconds, "restore_seconds", v.RestoreSeconds, "note", v.Note)
	}
	for _, v := range rep.Changes {
		log.Info("verified", "changes", v.Timeline, "from", v.First, "to", v.Last, "level",
			v.Level, "checked", v.Checked(), "ok", v.OK, "segments", v.Segments,
			"bytes", v.Bytes, "hashes_equal", v.Proofs, "findings", len(v.Findings), "notes", len(v.Notes),
			"seconds", v.Seconds)
	}
	if all := rep.Problems(); len(all) > 0 {
		what := all[0]
		if len(all) > 1 {
			what += fmt.Sprintf(", and %d more", len(all)-1)
		}
		return fail.New(fail.Wanting, fmt.Errorf("verification failed: %s", what),
			hint.F("run `{steward backup verify --all}` for details, and `{steward backup create}` for a new backup"))
	}
	if rep.Newer != nil {
		return fail.New(fail.Wanting, rep.Newer, "")
	}
	if all := rep.Unreadable(); len(all) > 0 {
		return fail.New(fail.Wanting, fmt.Errorf("%s not verified: %s",
			term.Counted(len(all), "object was", "objects were"), all[0]), damage.UnreadableHint())
	}
	return nil
}

var mPausedUntil = metric("paused_until_timestamp_seconds",
	"When the pause of scheduled jobs ends; 0 without a pause.")

const (
	pausePoll  = 10 * time.Second // at which a postponed job checks for an early end
	pauseLimit = 2 * time.Second  // to read the pause; a slow store must not delay a job
	// firstPauseLimit applies at the start, when there is no earlier answer to act on.
	firstPauseLimit = 10 * time.Second
)

// pauseState is the newest pause that this daemon has read.
type pauseState struct {
	mu      sync.Mutex
	newest  coord.Pause
	learned time.Time // when newest was first read
}

// update reports whether p is news. An older document that was put back is not, and a missing or invalid one
// ends the pause.
func (s *pauseState) update(p coord.Pause, asked, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.newest.Holds(now)
	switch {
	case p.At.IsZero() && asked.Before(s.learned): // a faster reader has overtaken this one
	case p.At.IsZero():
		s.newest.Until = s.newest.At
	case p.At.After(s.newest.At) && !p.At.After(now.Add(maxSkew)):
		s.newest, s.learned = p, now
		return held || p.Holds(now)
	}
	return held != s.newest.Holds(now)
}

// current returns the pause that is in force; the zero Pause if there is none.
func (s *pauseState) current(now time.Time) coord.Pause {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.newest.Holds(now) {
		return coord.Pause{}
	}
	return s.newest
}

func (s *pauseState) collect(to sink) {
	gauge(to, mPausedUntil, max(0, s.current(time.Now()).Until.Unix()))
}

// readPause reports whether scheduled jobs are paused. If the store does not answer, the last answer applies.
func (c *cluster) readPause(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return c.readPauseIn(ctx, c.repo.Repo, time.Now())
}

// readPauseIn reads the pause from a repository that shows the store as it was at asked, or later.
func (c *cluster) readPauseIn(ctx context.Context, in *repo.Repo, asked time.Time) bool {
	switch p, err := in.Marks().Pause(ctx); {
	case err != nil:
		c.log.Debug("pause not readable", "error", err)
	case !c.state.pause.update(p, asked, time.Now()):
	case p.Holds(time.Now()):
		c.log.Info("scheduled jobs paused", "until", p.Until, "by", p.Host, "reason", p.Reason)
	default:
		c.log.Info("pause ended early")
	}
	return c.state.pause.current(time.Now()).Holds(time.Now())
}

// isPaused reports whether a tick has to wait. A snapshot that the change log needs never does.
func (r *runner) isPaused(ctx context.Context) bool {
	return r.paused != nil && !r.job.demands.pending() && r.paused(ctx, pauseLimit)
}
