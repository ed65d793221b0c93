package recorder

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/wait"
)

// moment is a revision that was the cluster's newest at a time.
type moment struct {
	rev object.Revision
	at  time.Time
}

const (
	// memMax is how many bytes wait in memory before segments go to the spool directory. A store that answers
	// needs no disk.
	memMax = 16 << 20
	// momentsMax bounds how many moments wait for the segments that hold them.
	momentsMax = 64
)

// queue holds sealed segments until they are stored, oldest first. They stay in memory while the store
// accepts them, and otherwise go to the spool directory, so that they survive the process.
type queue struct {
	dir  string
	lock *os.File // excludes other recorders
	max  int64
	log  *slog.Logger

	mu        sync.Mutex
	items     []*pending
	mem, disk int64
	failing   bool            // the last upload failed: new segments go to disk
	stuck     bool            // the disk accepts nothing: nothing is read until an upload succeeds
	timeline  object.Timeline // of the log that is recorded now
	floor     object.Revision // where it ends, apart from what waits
	through   object.Revision // everything of it up to here is in the store
	end       spoolEnd
	moments   []moment
	covered   moment        // the newest moment whose past is in the store
	changed   chan struct{} // closed and replaced whenever anything here changes
}

func (q *queue) notify() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// add queues a segment. It never blocks; full reports when to stop.
func (q *queue) add(s *pending) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addSize(s, 1)
	q.items = append(q.items, s)
	if s.data == nil {
		q.end.write(s.end)
	}
	if q.failing || q.mem > memMax {
		q.spill()
	}
	q.notify()
}

// spill writes what is in memory to disk, the oldest first: no file may follow a segment that is only in
// memory, and would be lost without it.
func (q *queue) spill() {
	for _, s := range q.items {
		if s.data == nil {
			continue
		}
		q.addSize(s, -1)
		err := q.save(s)
		q.addSize(s, 1)
		if err != nil {
			return
		}
	}
}

// spillAll is spill before a segment is written straight to disk.
func (q *queue) spillAll() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.spill()
	q.notify()
	if q.stuck {
		return errors.New("the spool directory accepts nothing")
	}
	return nil
}

// save writes a segment to the spool directory. After an error it stays in memory, and the queue is full.
func (q *queue) save(s *pending) error {
	if err := s.spool(q.dir); err != nil {
		q.stuck = true
		q.log.Error("segment not spooled", "segment", s.seg.Key, "error", err)
		return err
	}
	q.end.write(s.end)
	return nil
}

func (q *queue) addSize(s *pending, sign int64) {
	if s.data != nil {
		q.mem += sign * s.seg.Size
	} else {
		q.disk += sign * s.seg.Size
	}
}

// oldest returns a copy of the oldest segment, or nil if none waits.
func (q *queue) oldest() *pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.items) == 0 {
		return nil
	}
	s := *q.items[0]
	return &s
}

// removeOldest removes the oldest segment, which is in the store or never will be. It returns the path of its
// file by now, if it has one.
func (q *queue) removeOldest() (path string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.items[0]
	q.items = q.items[1:]
	q.addSize(s, -1)
	q.failing, q.stuck = false, false
	if s.seg.Timeline == q.timeline {
		q.through = s.seg.Last
	}
	q.advance()
	q.notify()
	return s.path
}

// advance updates what is in the store after the queue has changed.
func (q *queue) advance() {
	if !slices.ContainsFunc(q.items, func(s *pending) bool { return s.seg.Timeline == q.timeline }) {
		q.through = max(q.through, q.floor)
	}
	for len(q.moments) > 0 && q.moments[0].rev <= q.through {
		q.covered, q.moments = q.moments[0], q.moments[1:]
	}
	if len(q.items) == 0 {
		q.end.tidy()
	}
}

// noteFailure notes that the store did not accept the oldest segment, and spools what is in memory.
func (q *queue) noteFailure() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.failing = true
	q.spill()
	q.notify()
}

// full reports whether the watch must not be read.
func (q *queue) full() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.stuck || q.mem+q.disk >= q.max
}

// change returns a channel that is closed at the next change.
func (q *queue) change() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.changed
}

// finish waits for the last uploads. What is left after that is spooled.
func (q *queue) finish(patience time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for ctx.Err() == nil {
		q.mu.Lock()
		changed, over := q.changed, len(q.items) == 0 || q.failing
		q.mu.Unlock()
		if over {
			return
		}
		_ = wait.SleepOrWake(ctx, patience, changed)
	}
	q.noteFailure()
}

// restart says which log follows, and where it ends now.
func (q *queue) restart(t object.Timeline, have object.Revision) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.timeline, q.floor, q.through, q.moments, q.covered = t, have, 0, nil, moment{}
	if i := slices.IndexFunc(q.items, func(s *pending) bool { return s.seg.Timeline == t }); i >= 0 {
		q.through = q.items[i].seg.First - 1
	}
	q.advance()
}

// skipGap says that the log continues after a gap.
func (q *queue) skipGap(to object.Revision) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.floor = to
	q.advance()
}

// noteMoment notes that rev was the cluster's newest revision at a time. It counts once everything up to rev
// is stored.
func (q *queue) noteMoment(rev object.Revision, at time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.moments) == momentsMax {
		q.moments = q.moments[1:]
	}
	q.moments = append(q.moments, moment{rev, at})
	q.advance()
}

// stored returns the last revision that is in the store with all before it, and the newest moment whose past
// is.
func (q *queue) stored() (through object.Revision, covered moment) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.through, q.covered
}

// waiting returns the number of segments that are not stored, and their size.
func (q *queue) waiting() (n, size int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return int64(len(q.items)), q.mem + q.disk
}

// segmentsOf returns the waiting segments of a timeline.
func (q *queue) segmentsOf(t object.Timeline) (segs []object.Segment) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range q.items {
		if s.seg.Timeline == t {
			segs = append(segs, s.seg)
		}
	}
	return segs
}

// newest returns where a cluster's waiting segments end, on their newest timeline.
func (q *queue) newest(id object.ClusterID) (t object.Timeline, rev object.Revision) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range q.items {
		if s.seg.Timeline.Cluster == id && s.seg.Timeline.Cut >= t.Cut {
			t, rev = s.seg.Timeline, s.seg.Last
		}
	}
	return t, rev
}

// backlog returns the oldest segment, and those that follow it in its history. A later one whose predecessor
// is in the store, which ends at stored, may continue another history.
func (q *queue) backlog(stored object.Revision) []object.Segment {
	segs := q.segmentsOf(q.oldest().seg.Timeline)
	for i := 1; i < len(segs); i++ {
		if before := segs[i].First - 1; before != segs[i-1].Last && before <= stored {
			return segs[:i]
		}
	}
	return segs
}

// move gives the n oldest segments another timeline. The oldest is last, so that the next process finds the
// same contradiction and timeline after an interruption.
func (q *queue) move(n int, to object.Timeline) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.items[0].seg.Timeline == q.timeline {
		q.floor, q.moments = q.through, nil
	}
	for _, s := range slices.Backward(q.items[:n]) {
		if err := s.move(q.dir, to); err != nil {
			return err
		}
	}
	return nil
}
