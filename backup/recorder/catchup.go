package recorder

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
	"etcd-steward/internal/plaintext"
)

// catchUp reads missing revisions in rounds, until a single watch can take over. Each round goes through the
// tail as a watch's events do, so the same checks apply: the history is compared, and no revision is omitted
// or repeated.
type catchUp struct {
	*session
	newest    object.Revision // the cluster's, when the round began
	backlog   backlog
	fragments bool  // a part was too large to be read whole
	failure   error // why the last snapshot failed
}

// unavailableError means that a method cannot be used, although the member may be well.
type unavailableError struct{ error }

// run returns nil when the rest is left to a single watch.
func (c *catchUp) run(ctx context.Context) error {
	for {
		how, err := c.chooseMethod(ctx)
		switch {
		case err != nil || how == bySingleWatch:
			return err
		case how == byNothing:
			return c.giveUp()
		}
		if err := c.runRound(ctx, how); err != nil {
			return err
		}
		if c.newest, _, err = c.m.newest(ctx); err != nil {
			return err
		}
	}
}

// chooseMethod measures the backlog and chooses how to read it.
func (c *catchUp) chooseMethod(ctx context.Context) (method, error) {
	r, b := c.r, &c.backlog
	few := min(fewRevisions, r.o.CatchUpMax)
	r.mu.Lock()
	from, _ := c.resumePoint()
	var err error
	if c.newest-from > few {
		err = r.sealTail() // its last revision becomes the one to compare
		from, _ = c.resumePoint()
	}
	b.revisions, b.limit = c.newest-from, r.o.CatchUpMax+r.tail.have-from
	b.noStagger = b.noStagger || r.known.stalls > 1
	b.noSnapshot = b.noSnapshot || r.known.attempts >= faultsMax
	based, basedAt := r.based, r.basedAt
	r.mu.Unlock()
	if err != nil || b.revisions <= few {
		return bySingleWatch, err
	}
	// A single watch reports the compaction at no cost.
	if held, err := c.m.holds(ctx, from); err != nil || !held {
		return bySingleWatch, err
	}
	ask, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	b.database = c.m.DBSize
	if st, err := c.m.cli.Status(ask, c.m.Endpoint); err == nil { // otherwise the survey's will do
		b.database = st.DbSize
	}
	b.bytes = estimateBytes(b.revisions, c.newest-basedAt, b.database-based, b.database)
	return r.choose(*b), nil
}

// giveUp returns the error that makes the missing revisions a gap, unless other members are to be asked for a
// snapshot first.
func (c *catchUp) giveUp() error {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	if c.failure != nil && c.r.known.attempts < faultsMax {
		return c.failure
	}
	return newTrouble(logBehind, 0, "the change log is %d revisions behind, too many for a watch",
		c.newest-c.r.tail.have)
}

// runRound reads the backlog with one method, and closes the segment. If the method is unavailable, it notes
// that and returns nil.
func (c *catchUp) runRound(ctx context.Context, how method) (err error) {
	r, b, began := c.r, &c.backlog, time.Now()
	o, to := c.resumeTail(), c.newest
	r.o.Log.Info("catching up", "method", string(how), "from", int64(o.From), "to", int64(to),
		"database_bytes", b.database)
	if how == bySnapshot {
		err = c.readSnapshot(ctx, o.From)
	} else {
		to = min(to, o.From+MaxStaggerParts*StaggerPartSize-1)
		err = c.readStaggered(ctx, o, to)
	}
	if e, ok := errors.AsType[*unavailableError](err); ok && ctx.Err() == nil {
		c.noteUnavailable(how, e.error, o.Whole > 0)
		return nil
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tail.have < to {
		return omitted(r.tail.have, to)
	}
	c.compared = true
	if how == bySnapshot {
		b.extracted = b.revisions
	} else {
		b.staggered = b.revisions
	}
	r.o.Log.Info("missing revisions read", "method", string(how), "to", int64(r.tail.have),
		"took", time.Since(began).Round(time.Millisecond))
	return r.sealTail()
}

// noteUnavailable excludes a method from later rounds. whole means that unfragmented messages were allowed.
func (c *catchUp) noteUnavailable(how method, err error, whole bool) {
	switch {
	case how == bySnapshot:
		c.backlog.noSnapshot, c.failure = true, err
	case errors.Is(err, ErrMessageTooLarge) && whole && !c.fragments:
		c.fragments = true
		return
	default:
		c.backlog.noStagger = true
	}
	c.r.o.Log.Warn("catch-up method failed", "method", string(how), "error", err)
}

// readStaggered records the revisions up to `to` from staggered watches.
func (c *catchUp) readStaggered(ctx context.Context, o WatchOptions, to object.Revision) error {
	spool, err := plaintext.Unnamed(c.r.o.SpoolDir)
	if err != nil {
		return &unavailableError{fmt.Errorf("%w: %w", ErrStaggerSpool, err)}
	}
	defer func() { _ = spool.Close() }()
	if c.fragments {
		o.Whole = 0
	}
	c.expectMessages()
	parts := StaggerWatches(ctx, c.m.cli.ActiveConnection(), StaggerOptions{
		WatchOptions: o, To: to, Spool: spool, SpoolMax: min(c.r.o.SpoolMax, 2*staggerBytes),
		Heard: c.expectMessages,
	})
	c.offline.Store(true)
	for {
		resp, err := parts.Next()
		switch {
		// Parts arrive in any order, so these errors do not say which revision is at fault. What is given up
		// because of a message is decided with a single watch.
		case errors.Is(err, ErrMessageTooLarge), errors.Is(err, ErrStaggerSpool),
			errors.Is(err, revision.ErrMalformedMessage):
			return &unavailableError{err}
		case err != nil:
			return err
		case resp == nil:
			return nil
		}
		leased, err := c.r.add(resp, c.r.o.now())
		if err := c.afterBatch(ctx, o.From, leased, err); err != nil {
			return err
		}
	}
}

// afterBatch handles the result of adding events. If the spool is full, it waits: the rest is on the local
// disk, and would cost the member as much again.
func (c *catchUp) afterBatch(ctx context.Context, from object.Revision, leased bool, err error) error {
	if err != nil && !errors.Is(err, errFull) {
		return err
	}
	c.noteReceived(from, leased)
	if err != nil {
		if err := c.r.awaitRoom(ctx); err != nil {
			return err
		}
		c.r.update(func(s *Status) { s.State = Recording })
	}
	return context.Cause(ctx)
}

// method is a way to read missing revisions.
type method string

const (
	bySingleWatch method = "single watch"
	byStagger     method = "staggered watches"
	bySnapshot    method = "snapshot"
	byNothing     method = "none" // every method would harm the member, or has failed
)

// backlog describes the missing revisions, and what was tried so far.
type backlog struct {
	revisions object.Revision // to be read, including recorded ones that are compared
	limit     object.Revision // the most that watches may read
	bytes     int64           // of the revisions, estimated
	database  int64           // size of the member's database
	// staggered and extracted are the revisions that were missing when that method was last used; 0 if it was
	// not. noStagger and noSnapshot mean that it has failed.
	staggered, extracted  object.Revision
	noStagger, noSnapshot bool
}

const (
	// fewRevisions are always left to the live watch, which needs two passes for them.
	fewRevisions = 2 * StaggerPartSize
	// staggerBytes is the most that staggered watches are asked for: etcd holds it all in memory at once.
	staggerBytes = 256 << 20
	// usualRevision is the least size that is assumed of a revision.
	usualRevision = 1 << 10
)

// What the methods cost a member, measured with etcd 3.6 on two cores. Only the ratios matter.
const (
	passPerRevision = 2500 * time.Nanosecond
	passPerMB       = 1200 * time.Microsecond
	passPerMatch    = 40 * time.Nanosecond   // of a revision with a watch that begins before it
	passPause       = 100 * time.Millisecond // between passes
	sendPerMB       = 5 * time.Millisecond
	// blockedWeight is how much worse a pass is than other work of the same length, as it blocks all writes.
	blockedWeight = 2
	snapshotStart = 250 * time.Millisecond
	snapshotPerMB = 4500 * time.Microsecond
)

// cheapest returns the method that costs the member least.
func cheapest(b backlog) method {
	// A method is repeated only if it gains on the cluster's writes, so that a catch-up ends. Far behind,
	// staggered watches remain better than a single one; the limit ends that.
	canSnapshot := !b.noSnapshot && (b.extracted == 0 || b.revisions <= b.extracted/2)
	canStagger := !b.noStagger && b.bytes <= staggerBytes &&
		(b.staggered == 0 || b.revisions <= b.staggered*3/4 || b.revisions > liveMax)
	switch {
	case b.revisions > b.limit && canSnapshot:
		return bySnapshot
	case b.revisions > b.limit:
		return byNothing
	case b.revisions <= fewRevisions:
		return bySingleWatch
	}
	best := bySingleWatch
	if canStagger && b.cost(byStagger) < b.cost(best) {
		best = byStagger
	}
	if canSnapshot && b.cost(bySnapshot) < b.cost(best) {
		best = bySnapshot
	}
	return best
}

// cost estimates the time that a member spends on a method, in weighted seconds.
func (b backlog) cost(m method) float64 {
	revisions, mb := float64(b.revisions), float64(b.bytes)/1e6
	parts := revisions / StaggerPartSize
	pass := revisions*passPerRevision.Seconds() + mb*passPerMB.Seconds()
	switch m {
	case bySingleWatch: // a pass for each part, over what is still missing
		return blockedWeight * pass * (parts + 1) / 2
	case byStagger: // one pass, sometimes two to create the watches, and more until all parts are sent
		pass += revisions * parts / 2 * passPerMatch.Seconds()
		return blockedWeight * pass * (1.25 + mb*sendPerMB.Seconds()/(pass+passPause.Seconds()))
	default:
		return snapshotStart.Seconds() + float64(b.database)/1e6*snapshotPerMB.Seconds()
	}
}

// estimateBytes estimates the size of missing revisions from how much the database has grown in the revisions
// since the newest snapshot. Growth understates it where free pages were reused.
func estimateBytes(missing, since object.Revision, grown, database int64) int64 {
	each := max(usualRevision, float64(grown)/float64(max(since, 1)))
	return int64(min(each*float64(missing), float64(database)))
}

const (
	// batchBytes is how much of a database file is added to the tail at a time, and then the rest of the
	// revision: only there can a segment end.
	batchBytes = 1 << 20
	// batchMax is the size at which a batch ends within a revision.
	batchMax = 4 * batchBytes
)

// readSnapshot records the revisions from `from` on out of a snapshot of the member. A database file holds
// every revision since its compaction, as the records that a watch would send. The snapshot is not kept.
func (c *catchUp) readSnapshot(ctx context.Context, from object.Revision) error {
	o := c.r.o
	c.r.mu.Lock()
	c.r.known.attempts++ // beforehand, as a failure may end the session
	c.r.mu.Unlock()
	file, err := snapshot.Stream(ctx, o.Cluster,
		snapshot.Member{Endpoint: c.m.Endpoint, ID: c.m.MemberID, ClusterID: c.m.cluster},
		snapshot.SpoolOptions{Dir: o.SnapshotDir, Unsealed: true, StallTimeout: c.stall})
	if err != nil {
		return &unavailableError{err}
	}
	defer func() { _ = file.Close() }()
	switch {
	case file.CompactRevision > from:
		return &CompactedError{From: from, Compacted: file.CompactRevision}
	case file.Revision < c.newest:
		return &unavailableError{fmt.Errorf("the snapshot of %s ends at revision %d, before %d",
			c.m.Endpoint, file.Revision, c.newest)}
	}
	var addErr error // kept apart from the file's errors
	err = dbfile.Read(file.Path(), func(db *dbfile.File) error {
		return eachBatch(ctx, db, from, file.Revision, func(batch []event, partial bool) error {
			leased, err := c.r.addBatch(batch, partial, o.now())
			addErr = c.afterBatch(ctx, from, leased, err)
			return addErr
		})
	})
	if err == nil || addErr != nil {
		return addErr
	}
	return &unavailableError{fmt.Errorf("read the snapshot of %s: %w", c.m.Endpoint, err)}
}

// event is a record of a database file, and the lease that it attaches its key to.
type event struct {
	revision.Record
	lease int64
}

// eachBatch passes on the records of a range of revisions. partial means that the next batch continues the
// last revision.
func eachBatch(ctx context.Context, db *dbfile.File, from, to object.Revision,
	visit func(batch []event, partial bool) error,
) error {
	var batch []event
	size := 0
	err := db.Records(ctx, from, to, false, func(rec revision.Record) (bool, error) {
		if len(rec.Value) == 0 { // written by etcdutl's --bump-revision, and not sent by a watch
			return true, nil
		}
		kv, err := revision.ParseKeyValue(rec.Value)
		if err != nil || len(kv.Key) == 0 {
			return false, errors.Join(fmt.Errorf("revision %d has a record without a key", rec.Revision), err)
		}
		if partial := rec.Sub > 0; size >= batchMax || size >= batchBytes && !partial {
			if err := visit(batch, partial); err != nil {
				return false, err
			}
			batch, size = batch[:0], 0
		}
		batch, size = append(batch, event{rec, kv.Lease}), size+eventHead+len(rec.Value)
		return true, nil
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return visit(batch, false)
}

// addBatch is add for the records of a database file.
func (l *openLog) addBatch(batch []event, partial bool, now time.Time) (leased bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	err = l.extend(func() error {
		for _, ev := range batch {
			if err := l.tail.addEvent(ev.Record, ev.lease, now); err != nil {
				return err
			}
		}
		if partial {
			return nil
		}
		return l.tail.endBatch(now)
	})
	return len(l.tail.leases) > 0, err
}
