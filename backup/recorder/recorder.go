package recorder

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/wait"
)

// Options say what to record, and where to. Repo, Cluster and SpoolDir are required.
type Options struct {
	Repo    *repo.Repo
	Cluster snapshot.Cluster
	// Recipients can read the segments. Without any, they are not encrypted.
	Recipients []age.Recipient
	// SpoolDir is this recorder's own directory for segments that the store does not accept. It is created
	// with mode 0700. SpoolMax is how many bytes may wait; 0 means 1 GiB. Beyond it the watch is not read.
	SpoolDir string
	SpoolMax int64
	// SnapshotDir holds a snapshot while missing revisions are extracted from it; "" means SpoolDir.
	SnapshotDir string
	// Flush is how long the first change of a segment waits at most; 0 means 10 s. SegmentSize is the content
	// in bytes at which a segment is closed earlier; 0 means 8 MiB.
	Flush       time.Duration
	SegmentSize int64
	// Host names this machine in the segments and marks.
	Host string
	Log  *slog.Logger // nil: none
	// Signal is called with events that need attention. It must not block.
	Signal func(Signal)
	// Stored is called for every segment that reached the store, with the time since its first change. It
	// must not block.
	Stored func(s object.Segment, lag time.Duration)

	// CatchUpMax is how many missing revisions are read with watches at most; 0 means 100,000. etcd blocks
	// all writes while it reads them. More are extracted from a snapshot, and are a gap if that fails.
	CatchUpMax object.Revision
	// Progress is how often the member is asked for its revision; 0 means 5 s. After Stall without an answer
	// another member is asked; 0 means 30 s.
	Progress, Stall time.Duration
	// MarkEvery is how often coord.Recorded is written; 0 means one minute.
	MarkEvery time.Duration
	// LeasesEvery is how often leases are read; 0 means 10 s.
	LeasesEvery time.Duration
	// ProofEvery is how often a member is asked for its HashKV; 0 means hourly, a negative value only after
	// Prove.
	ProofEvery time.Duration
	// TurnTTL is how long another daemon waits for a dead one before it records; 0 means 30 s.
	TurnTTL time.Duration
	// SuspectEvery is how often a full snapshot is demanded while the server's version is known to lose
	// events; 0 means hourly.
	SuspectEvery time.Duration
	// Now dates segments and marks. It is time.Now, except in tests.
	Now func() time.Time
}

func (o *Options) now() time.Time {
	if o.Now == nil {
		return time.Now()
	}
	return o.Now()
}

func (o *Options) setDefaults() error {
	if o.Repo == nil || o.SpoolDir == "" || len(o.Cluster.Endpoints) == 0 {
		return errors.New("record: repository, spool directory and endpoints are required")
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Signal == nil {
		o.Signal = func(Signal) {}
	}
	if o.Stored == nil {
		o.Stored = func(object.Segment, time.Duration) {}
	}
	setDefault(&o.Flush, 10*time.Second)
	setDefault(&o.Progress, 5*time.Second)
	setDefault(&o.Stall, 30*time.Second)
	setDefault(&o.MarkEvery, time.Minute)
	setDefault(&o.LeasesEvery, 10*time.Second)
	setDefault(&o.ProofEvery, time.Hour)
	setDefault(&o.TurnTTL, 30*time.Second)
	setDefault(&o.SuspectEvery, time.Hour)
	setDefault(&o.SnapshotDir, o.SpoolDir)
	setDefault(&o.SpoolMax, 1<<30)
	setDefault(&o.SegmentSize, 8<<20)
	setDefault(&o.CatchUpMax, 100000)
	return nil
}

func setDefault[T comparable](v *T, standard T) {
	var zero T
	if *v == zero {
		*v = standard
	}
}

// Recorder records one cluster. Status and Prove may be called at any time.
type Recorder struct {
	openLog
	prove  chan struct{}
	choose func(backlog) method
	unkept int64 // as in probe.Options; only the goroutine of the proofs uses it

	usersPace   demandPace
	interrupted atomic.Bool // a problem was logged, and no event has come since
	leaving     func()      // closes the connection to a member that is shutting down
}

const (
	// bufferSlack is what the open segment may hold in memory beyond the size at which it is closed: the rest
	// of a revision.
	bufferSlack = 2 << 20
	// wholeMax is the longest message of a watch that is read whole; a longer one is read in fragments. gRPC
	// and the recorder hold a message once each.
	wholeMax = 24 << 20
)

// New prepares a recorder and takes over the segments that an earlier one left in the spool directory.
func New(o Options) (*Recorder, error) {
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	q, err := openQueue(o.SpoolDir, o.SpoolMax, o.Log)
	if err != nil {
		return nil, err
	}
	r := &Recorder{openLog: newOpenLog(&o, q), prove: make(chan struct{}, 1), choose: cheapest}
	r.reach = r.connect
	if end := q.end.mark; end.Ended != "" {
		r.ended = &end
	}
	return r, nil
}

// Status returns what the recorder is doing.
func (r *Recorder) Status() (s Status) {
	r.update(func(st *Status) { s = *st })
	s.Waiting, s.WaitingBytes = r.queue.waiting()
	return s
}

// Prove asks for a proof soon: a member's HashKV of a recorded revision. If computing one would delay the
// member's writes by more than about 50 ms, it is that of a compaction, or there is none.
func (r *Recorder) Prove() {
	select {
	case r.prove <- struct{}{}:
	default:
	}
}

// lastUploads is how long a recorder that ends still tries to store its segments. After that they stay in the
// spool for the next one.
const lastUploads = 20 * time.Second

// Run records until ctx ends. It then returns ctx's error once everything is stored or spooled, in at most
// half a minute. It returns earlier only if this cluster must not write to the repository (fail.Unsafe). A
// Recorder runs once.
func (r *Recorder) Run(ctx context.Context) error {
	uploads, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() { (&uploader{openLog: &r.openLog}).run(uploads) })
	indexes, stopIndexes := context.WithCancel(context.WithoutCancel(ctx))
	defer stopIndexes()
	wg.Go(func() { r.storeIndexes(indexes) })
	err := r.takeTurns(ctx)
	r.mu.Lock()
	err = errors.Join(err, r.sealTail())
	r.queueIndex(r.sealer.index.Close())
	close(r.indexes)
	r.mu.Unlock()
	r.queue.finish(lastUploads - askTimeout)
	stop()
	defer time.AfterFunc(askTimeout, stopIndexes).Stop()
	wg.Wait()
	r.update(func(s *Status) { s.State = Stopped })
	return errors.Join(err, r.queue.close())
}

// takeTurns records whenever no other daemon does, until ctx ends.
func (r *Recorder) takeTurns(ctx context.Context) error {
	for {
		mine, release, err := r.waitTurn(ctx)
		if err != nil {
			return err
		}
		again, why := r.recordTurn(mine)
		r.mu.Lock()
		err = r.sealTail()
		r.queueIndex(r.sealer.index.Close())
		r.mu.Unlock()
		if !errors.Is(why, errTurnLost) {
			r.queue.finish(askTimeout) // after the turn, an upload needs a comparison
		}
		release()
		if ctx.Err() != nil || !again {
			return why
		}
		if errors.Is(why, errUnable) {
			r.o.Log.Warn("recording left to other daemons", "reason", why)
			(&uploader{openLog: &r.openLog}).mergeMark(ctx) // the next recorder compares the cluster with it
		}
		r.mu.Lock()
		r.known.located = false // the other daemon records further
		r.mu.Unlock()
		if err != nil {
			r.o.Log.Error("segment not closed", "error", err)
		}
		if errors.Is(why, timeline.ErrStray) {
			r.standAside(ctx, why)
		} else if errors.Is(why, errTurnLost) {
			r.o.Log.Info("recording taken over by another daemon")
		}
	}
}

// record runs one session after the other until ctx ends, the cluster is refused, or no member is left.
func (r *Recorder) record(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer r.letGo()
	wg.Go(func() { r.flushLate(ctx) })
	var again retries
	reached := time.Now()
	for ctx.Err() == nil {
		began := time.Now()
		err := r.connectAndRecord(ctx)
		if ctx.Err() != nil {
			break
		}
		if final, ok := errors.AsType[*refusedError](err); ok {
			return final.error
		}
		isShutdown := errors.Is(err, errShuttingDown)
		if isShutdown { // it is no failure, and another member may be waiting
			again.row = 0
		}
		again.ended(time.Since(began))
		isPlanned := errors.Is(err, errFull) || errors.Is(err, errAgain)
		if !isPlanned { // a restore may follow at once
			r.flushNow()
		}
		r.update(func(s *Status) { s.Reconnects++ })
		if err != nil && (again.row > quietTries || !isPlanned) {
			r.noteInterruption(&again, err)
		}
		_, unreached := errors.AsType[*unreachedError](err)
		if !unreached {
			reached = time.Now()
		} else if time.Since(reached)+again.nextPause() > r.o.TurnTTL/3 {
			return errUnable
		}
		if !isShutdown {
			r.letGo()
			_ = wait.Sleep(ctx, again.nextPause())
		}
	}
	return context.Cause(ctx)
}

// flushNow closes the segment between two sessions.
func (r *Recorder) flushNow() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.sealTail(); err != nil {
		r.o.Log.Error("segment not closed", "error", err)
	}
}

func (r *Recorder) noteInterruption(again *retries, err error) {
	r.interrupted.Store(true)
	r.update(func(s *Status) { s.State, s.Problem = Reconnecting, err.Error() })
	again.log(r.o.Log, err)
}

// connectAndRecord makes one connection and records until it fails.
func (r *Recorder) connectAndRecord(ctx context.Context) (err error) {
	if err := r.awaitRoom(ctx); err != nil {
		return err
	}
	r.mu.Lock()
	decided := r.known.decided
	r.known.decided = false // if no member answers now, anything can happen before one does
	if r.tail.length >= r.o.SegmentSize {
		err = r.sealTail() // it failed before
	}
	r.mu.Unlock()
	if err != nil {
		return err
	}
	m, err := r.reach(ctx)
	if err != nil {
		return &unreachedError{err}
	}
	defer func() { r.leave(m, err) }()
	r.update(func(s *Status) { s.Endpoint, s.Member = m.Endpoint, m.MemberID })
	f := &follower{openLog: &r.openLog, m: m, absent: r.interrupted.Load()}
	defer func() {
		if f.cut && r.beside.Load() { // the holder must not begin the next timeline first
			_ = f.locate(ctx) // the next session meets the same error
		}
	}()
	if err := f.locate(ctx); err != nil {
		return err
	}
	if err := f.checkContinuity(ctx, decided); err != nil {
		return err
	}
	return f.conclude(ctx, r.recordFrom(ctx, m))
}

// awaitRoom waits until the spool is not full.
func (r *Recorder) awaitRoom(ctx context.Context) error {
	for changed := r.queue.change(); r.queue.full(); changed = r.queue.change() {
		r.update(func(s *Status) { s.State = SpoolFull })
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

var (
	// errFull ends a session: what was recorded waits for the store, and the spool has no room for more.
	errFull = errors.New("spool full")
	// errAgain ends a session on purpose: the next one begins in another way.
	errAgain = errors.New("restarting the watch")
)

// refusedError is a decision that retrying would not change.
type refusedError struct{ error }

// unreachedError is why no member could be watched.
type unreachedError struct{ error }

// ticks yields at intervals until ctx ends.
func ticks(ctx context.Context, every time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		for wait.Sleep(ctx, every) == nil {
			if ctx.Err() != nil || !yield(struct{}{}) {
				return
			}
		}
	}
}

const (
	steady = time.Minute // a session that lasted this long ends a row of failures
	// decisions of the recorder may end this many sessions in a row before it is a problem
	quietTries = 3
	remindEach = 10 * time.Minute
)

// retries paces a recorder's sessions, and logs each problem once.
type retries struct {
	row   int    // sessions in a row that ended early
	about string // the problem that was logged last, without its numbers
	at    time.Time
}

// ended counts a session.
func (r *retries) ended(lasted time.Duration) {
	if lasted > steady {
		r.row = 0
	}
	r.row++
}

// nextPause returns how long to wait before the next session.
func (r *retries) nextPause() time.Duration { return backoff(r.row) }

// log logs a new problem at WARN, and reminds of it every ten minutes.
func (r *retries) log(to *slog.Logger, err error) {
	about := strings.Map(func(c rune) rune {
		if c >= '0' && c <= '9' {
			return -1
		}
		return c
	}, err.Error())
	level := slog.LevelDebug
	if about != r.about || time.Since(r.at) >= remindEach {
		level, r.about, r.at = slog.LevelWarn, about, time.Now()
	}
	to.Log(context.Background(), level, "recording interrupted", "error", err, "retry_in", r.nextPause())
}

// backoff grows from a quarter of a second to ten seconds.
func backoff(failures int) time.Duration {
	return min(10*time.Second, 250*time.Millisecond<<min(failures-1, 6))
}
