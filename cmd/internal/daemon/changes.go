package daemon

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/hint"
)

// pace is how often a recorder reports its progress, and how long others wait for a silent one. It follows
// the flush interval.
type pace struct {
	progress time.Duration // requesting the member's revision
	mark     time.Duration // writing and reading the mark in the store
	turn     time.Duration // until another daemon takes over from a dead one
	limit    time.Duration // age of the change log above which the daemon is not ready
}

func paceOf(ch config.Changes) pace {
	flush := time.Duration(ch.Flush)
	p := pace{
		progress: min(max(flush/2, time.Second), 5*time.Second),
		mark:     min(max(6*flush, 5*time.Second), time.Minute),
		turn:     min(max(3*flush, 5*time.Second), 30*time.Second),
	}
	// Other daemons only see the mark. A handover must not make them unready.
	p.limit = 2*p.mark + p.turn + 4*flush + 10*time.Second
	return p
}

// markPause returns how long a daemon relies on another one's mark of this age. A mark that is about to be
// reported as old is read again soon, since recording may have resumed.
func (p pace) markPause(age time.Duration) time.Duration {
	if age > p.limit-2*p.progress {
		return p.progress
	}
	return p.mark
}

// Bounds of retries when a recorder fails.
const (
	recordAgain    = time.Second
	recordAgainMax = time.Minute
	recordStop     = 35 * time.Second // a recorder that runs longer after the loop has ended is stuck
)

// recording keeps the cluster's change log.
type recording struct {
	*cluster
	log *slog.Logger
}

// run restarts the recorder until loop ends.
func (c recording) run(loop context.Context) {
	defer c.pulse.forget(c.id("changes"))
	defer c.lockSpool(loop)()
	ch := c.cfg.Changes
	c.log.Info("recording changes", "from", c.etcd.Endpoints, "to", c.storeCfg.URL, "flush",
		ch.Flush.String(), "segment", ch.Segment.String(), "spool", c.changesDir, "spool_limit",
		ch.Spool.String())
	for wait := recordAgain; loop.Err() == nil; wait = min(2*wait, recordAgainMax) {
		began := time.Now()
		err := c.runOnce(loop)
		if loop.Err() != nil {
			if err != nil && !errors.Is(err, context.Canceled) {
				c.log.Error("recorder not stopped cleanly", "error", err)
			}
			return
		}
		if errors.Is(err, recorder.ErrInUse) {
			wait = recordAgain // usually the recorder of the previous config
		} else if time.Since(began) > recordAgainMax {
			wait = recordAgain
		}
		if c.changes.setProblem(err) {
			c.log.Error("changes not recorded, retrying", "error", err, "hint", recordHint(err), "in", wait)
		}
		c.pulse.sleep(loop, c.id("changes"), wait)
	}
}

// lockSpool waits until the recorder of the previous config has released the spool directory. If that one is
// stuck, recorder.New returns an error.
func (c recording) lockSpool(loop context.Context) (unlock func()) {
	patience := time.After(recordStop + time.Second)
	for {
		select {
		case c.state.recorder <- struct{}{}:
			return func() { <-c.state.recorder }
		case <-loop.Done():
			return func() {}
		case <-patience:
			return func() {}
		case <-time.After(c.beatPause()):
			c.pulse.beat(c.id("changes"))
		}
	}
}

func recordHint(err error) hint.Text {
	if errors.Is(err, recorder.ErrInUse) {
		return hint.Plain("another stewardd on this host uses the same state directory: " +
			"give each its own (STATE_DIRECTORY)")
	}
	return hintOf(err)
}

// runOnce runs one recorder. It returns nil only after loop has ended.
func (c recording) runOnce(loop context.Context) error {
	to, err := c.openEarly(loop)
	if err != nil {
		return err
	}
	r, err := recorder.New(c.options(to))
	if err != nil {
		return err
	}
	c.changes.attach(r.Status, r.Prove)
	defer c.changes.detach()
	ended := make(chan error, 1)
	running, stop := context.WithCancelCause(loop)
	defer stop(nil)
	go func() { ended <- r.Run(running) }()
	var marked time.Time
	isRefused := false
	for hung := (<-chan time.Time)(nil); ; {
		select {
		case err = <-ended:
			return err
		case <-hung:
			return errors.New("recorder does not stop")
		case <-time.After(c.beatPause()):
		}
		if loop.Err() != nil && hung == nil {
			hung = time.After(recordStop)
		}
		c.pulse.beat(c.id("changes"))
		s := c.changes.status()
		c.markBegun(s.State)
		if s.UploadProblem != "" && !isRefused {
			c.requestObserve()
		}
		isRefused = s.UploadProblem != ""
		stray := c.stray.Swap(false)
		if stray && s.State == recorder.Recording { // a recorder reads the history only at its start
			stop(timeline.ErrStray)
		}
		if url := c.repositoryURL.Load(); url != nil && *url != to.Store().String() {
			stop(errOtherRepository)
		}
		last, read := c.changes.lastMark() // observe reads it too
		pause := paceOf(c.cfg.Changes).markPause(time.Since(last.Time))
		due := min(time.Since(marked), time.Since(read)) >= pause
		if s.State != recorder.Recording && due {
			marked = time.Now()
			c.readMark(loop, to, last)
		}
	}
}

// errOtherRepository restarts a recorder that began during an outage, and took a repository for a store.
var errOtherRepository = errors.New("the store is the repository itself")

// openEarly does not wait for connect: the recorder reads etcd even if the store is unreachable.
func (c recording) openEarly(loop context.Context) (*repo.Repo, error) {
	st, err := store.Open(loop, c.storeCfg)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(loop, signersLimit)
	defer cancel()
	to, err := repo.Open(ctx, st, c.name)
	_, ofAnother := errors.AsType[*repo.NestedError](err)
	if to == nil && !ofAnother {
		to, err = repo.OpenLater(st, c.name)
	}
	if to == nil {
		return nil, err
	}
	c.applyFirst(ctx, to.Trusting(c.trust))
	return to, nil
}

// beatPause is short until the recorder has begun: the first snapshot waits for it.
func (c recording) beatPause() time.Duration {
	select {
	case <-c.begun:
		return time.Second
	default:
		return 50 * time.Millisecond
	}
}

// markBegun releases the first snapshot once the recorder knows whether it needs one.
func (c recording) markBegun(s recorder.State) {
	select {
	case <-c.begun:
	default:
		if s != recorder.Starting {
			close(c.begun)
		}
	}
}

func (c recording) options(to *repo.Repo) recorder.Options {
	ch, p := c.cfg.Changes, paceOf(c.cfg.Changes)
	return recorder.Options{
		Repo: to, Cluster: c.etcd, Recipients: c.recipients, SpoolDir: c.changesDir,
		SpoolMax: int64(ch.Spool), SnapshotDir: c.spool,
		Flush: time.Duration(ch.Flush), SegmentSize: int64(ch.Segment), Host: c.host,
		Log:    c.log,
		Signal: c.handleSignal, Stored: c.changes.countStored, Progress: p.progress, MarkEvery: p.mark,
		TurnTTL: p.turn, ProofEvery: time.Duration(ch.Proof),
	}
}

// handleSignal must not block.
func (c recording) handleSignal(s recorder.Signal) {
	c.changes.countSignal(s)
	if s.NeedFull {
		c.state.demands.add(demand{kind: s.Kind, timeline: s.Timeline, revision: s.To, at: wallNow()})
	}
}
