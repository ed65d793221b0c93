package recorder

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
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
