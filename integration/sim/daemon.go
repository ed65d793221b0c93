package sim

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/verify"
)

// settings are the configuration that all daemons share.
type settings struct {
	policy                retention.Policy
	segmentSize, spoolMax int64
	catchUpMax            object.Revision
	verifies              bool // otherwise unverified backups replace others
	identities            []age.Identity
	recipients            []age.Recipient
}

const flush = 10 * time.Second

func drawSettings(s *scheduler) settings {
	c := settings{
		policy: retention.Policy{
			Last: 1 + s.random.IntN(3), Hourly: oneOf(s, 0, 0, 2),
			AnyMoment: oneOf(s, 0, 30*time.Minute, 90*time.Minute, 3*time.Hour),
		},
		segmentSize: oneOf[int64](s, 0, 0, 500), spoolMax: oneOf[int64](s, 0, 0, 1500),
		catchUpMax: oneOf[object.Revision](s, 0, 0, 40), verifies: s.chance(0.5),
	}
	if s.chance(0.15) {
		id := must(age.GenerateX25519Identity())
		c.identities, c.recipients = []age.Identity{id}, []age.Recipient{id.Recipient()}
	}
	return c
}

type job string

const (
	snapshotJob job = "snapshot"
	compactJob  job = "compaction"
	pruneJob    job = "prune"
)

// A daemon runs a recorder, the snapshots that this demands, and its share of the jobs.
type daemon struct {
	*process
	settings
	demands atomic.Int64
}

// run returns after ctx has ended. It takes its jobs from the front of a queue.
func (d *daemon) run(ctx context.Context, jobs *[]job) {
	log := slog.NewMultiHandler(d.log.Handler(), catchUpCounter{slog.DiscardHandler, d.process})
	r := must(recorder.New(recorder.Options{
		Repo: d.repo, Cluster: d.cluster(), Recipients: d.recipients, SpoolDir: d.dir, SpoolMax: d.spoolMax,
		Flush: flush, SegmentSize: d.segmentSize, CatchUpMax: d.catchUpMax, ProofEvery: 45 * time.Second,
		Host: d.host.name, Log: slog.New(log), Now: d.host.now, Signal: d.handleSignal,
		SnapshotDir: d.w.Spool,
	}))
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if err := r.Run(ctx); ctx.Err() == nil {
			d.w.violated(recovers, "the recorder of %s has given up: %v", d.name, err)
		}
	})
	for d.w.pause(ctx, d.name, time.Second, 10*time.Second) {
		if n := d.demands.Load(); n > 0 {
			if d.runJob(ctx, snapshotJob) == nil {
				d.demands.Add(-n)
			}
		} else if len(*jobs) > 0 {
			next := (*jobs)[0]
			*jobs = (*jobs)[1:]
			_ = d.runJob(ctx, next) // as with a schedule, another one follows
		}
	}
}

// catchUpCounter counts a recorder's catch-ups by method, which only its log tells.
type catchUpCounter struct {
	slog.Handler
	p *process
}

func (catchUpCounter) Enabled(context.Context, slog.Level) bool { return true }

func (c catchUpCounter) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if r.Message == "missing revisions read" && a.Key == "method" && !c.p.isDead() {
			c.p.w.event(c.p.name+" recorder", "caught up by "+a.Value.String())
		}
	}
	return nil
}

func (d *daemon) handleSignal(s recorder.Signal) {
	if d.isDead() {
		return
	}
	d.w.event(d.name+" recorder", "signal "+string(s.Kind), s.From, s.To, s.Reason)
	d.w.backups.noteSignal(s)
	if s.Kind == recorder.SignalHealed || s.Kind == recorder.SignalEnded || s.Kind == recorder.SignalDamaged {
		d.w.violated(nothingLost, "false alarm: %s", s.Text)
	}
	if s.NeedFull {
		d.demands.Add(1)
	}
}

func (d *daemon) runJob(ctx context.Context, j job) (err error) {
	name, plain := d.host.name, d.recipients == nil
	scratch := filepath.Join(d.w.Dir, name+"-scratch")
	switch j {
	case snapshotJob:
		_, err = backup.Create(ctx, backup.CreateOptions{
			Repo: d.repo, Cluster: d.cluster(), Unencrypted: plain, Host: name, Now: d.host.now,
			Spool: snapshot.SpoolOptions{Dir: d.w.Spool, Recipients: d.recipients},
		})
	case compactJob:
		_, err = backup.Compact(ctx, backup.CompactOptions{
			Repo: d.repo, Identities: d.identities, Recipients: d.recipients, Unencrypted: plain,
			Scratch: scratch, Host: name, Now: d.host.now,
		})
	case pruneJob:
		o := backup.PruneOptions{Repo: d.repo, Policy: d.policy, Host: name, Now: d.host.now}
		if d.verifies {
			o.VerifyFirst = &verify.Options{Identities: d.identities, Scratch: scratch, Host: name}
		} else {
			o.AllowUnverified = "simulation"
		}
		_, err = backup.Prune(ctx, o)
	}
	d.report(string(j), err)
	return err
}
