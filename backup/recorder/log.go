package recorder

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/wait"
)

// openLog is the end of the change log: the segment that is open, and what is known of the history that it
// continues.
type openLog struct {
	o *Options
	*reporter
	queue   *queue
	indexes chan *changelog.BuiltIndex
	rival   atomic.Bool // it records under rivalTurnKey
	beside  atomic.Bool // another recorder holds the turn, and neglects it
	asking  atomic.Bool // for the TTLs of leases
	reach   func(context.Context) (*member, error)
	// turnEnd is the Unix time in nanoseconds until which it holds the turn. sole is a timeline that no other
	// recorder has extended since this one compared it, as long as the turn lasts.
	turnEnd atomic.Int64
	sole    atomic.Pointer[object.Timeline]
	gapAt   atomic.Int64 // Unix time of the last gap, or of a doubt that will become one

	mu     wait.Mutex // held while the tail changes and a segment is made
	tail   tail
	sealer sealer
	notes  notes
	book   leaseBook // of the session
	known  knowledge
	// whole is how many bytes of a message are read whole, piece how many of a fragment.
	whole, piece int
	based        int64           // size of the newest snapshot's database
	basedAt      object.Revision // its revision
	basedKeys    int64           // its number of keys
	dissent      []uint64        // the members whose data contradict the log
	ended        *coord.Recorded // the mark of a timeline that has ended
	followed     time.Time       // when a timeline was last ended because of another recorder's mark
	missedStore  bool            // the last attempt to locate the log failed at the store
	late         bool            // the segment is due as soon as it ends with a whole revision
	first        chan struct{}   // receives when the segment has its first event
	sealed       chan struct{}   // receives when it is closed
}

// knowledge is what is known of the log's end, and of the cluster when it last answered.
type knowledge struct {
	located  bool
	away     bool // located by the spool alone
	forked   bool // its last segments have moved to a fork, so the session must end
	timeline object.Timeline
	check    fingerprint     // of a recorded revision
	recent   []timeline.Fact // of the segments that end shortly before the log does
	recorded bool            // a segment ends where the log does
	decided  bool            // the last session has just decided how the log continues
	plain    bool            // begin right after the log's end: what is before it is gone
	highest  object.Revision
	from     object.Revision // where the log was begun
	resumed  object.Revision // where it ended when it was located
	term     uint64
	users    usersLog
	faults   int  // faulty watches in a row
	unread   int  // sessions in a row that could not read the notes of a snapshot
	stalls   int  // silent watches in a row
	attempts int  // snapshots begun for a catch-up since the log last advanced
	large    bool // the next message is too large to be read whole
	compared bool // the watch that met it had confirmed the history
	gaps     []coord.RecordedGap
	ended    string    // why the timeline has ended, from another recorder's mark
	suspect  time.Time // when a full snapshot was last demanded because of the server's version
	version  string
}

func newOpenLog(o *Options, q *queue) openLog {
	return openLog{
		o: o, queue: q, whole: wholeMax, piece: MaxWatchFragment, first: make(chan struct{}, 1),
		indexes: make(chan *changelog.BuiltIndex, indexesWaiting), sealed: make(chan struct{}, 1),
		reporter: &reporter{log: o.Log, notify: o.Signal, status: Status{State: Starting}},
		tail:     tail{buf: buffer{dir: o.SpoolDir, limit: int(o.SegmentSize) + bufferSlack}},
	}
}

// add records one message. It reports whether there are leases to ask for.
func (l *openLog) add(resp *WatchResponse, now time.Time) (leased bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	err = l.addLocked(resp, now)
	return len(l.tail.leases) > 0, err
}

func (l *openLog) addLocked(resp *WatchResponse, now time.Time) error {
	k := &l.known
	if resp.ClusterID != k.timeline.Cluster {
		return newTrouble(timelineEnded, 0, "the cluster ID changed from %s to %s", k.timeline.Cluster,
			resp.ClusterID)
	}
	if resp.Progress() && !trustProgress(k.version) {
		return nil
	}
	return l.extend(func() error { return l.tail.addResponse(resp, now) })
}

// extend calls add, which appends to the tail, and closes the segment if it is due. The caller holds mu.
// errFull means that the events were added, and that no more should be.
func (l *openLog) extend(add func() error) error {
	k := &l.known
	if k.forked {
		return errAgain
	}
	before, empty := l.tail.have, l.tail.empty()
	if err := add(); err != nil {
		return err
	}
	if l.tail.have == before {
		return nil
	}
	k.highest, k.plain, k.large, k.stalls = max(k.highest, l.tail.have), false, false, 0
	k.attempts = 0
	if k.faults > 0 {
		k.faults = 0
		l.update(func(s *Status) { s.Healed++ })
		l.signal(Signal{
			Kind: SignalHealed, Timeline: k.timeline, From: before + 1, To: l.tail.have,
			Text: fmt.Sprintf("another watch delivered the revisions from %d that a faulty one had omitted",
				before+1),
		})
	}
	l.update(func(s *Status) { s.Received = l.tail.have })
	if empty {
		l.wakeFlush()
		if l.queue.full() {
			return errFull
		}
	}
	if l.tail.halfway() || !l.late && l.tail.length < l.o.SegmentSize {
		return nil
	}
	if err := l.sealTail(); err != nil {
		return err
	}
	if l.queue.full() {
		return errFull
	}
	return nil
}

// sealTail closes the open segment and queues it. The caller holds mu.
func (l *openLog) sealTail() error {
	l.late = false
	if l.tail.empty() {
		return nil
	}
	if l.tail.halfway() {
		l.tail.rollback()
	}
	if err := l.tail.markLast(); err != nil {
		return err
	}
	check, err := l.tail.fingerprint()
	if err == nil {
		err = l.sealer.makeSegment(l, check)
	}
	if err != nil {
		return fmt.Errorf("seal revisions %d to %d: %w", l.tail.first, l.tail.have, err)
	}
	l.known.check, l.known.plain, l.known.recorded = check, false, true
	select {
	case l.sealed <- struct{}{}:
	default:
	}
	return l.tail.reset()
}

// watchFrom returns the revision to watch from, and what to compare on the way. The watch begins at a
// recorded revision, to show whether the history is still the same and to have etcd answer progress requests
// at once.
func (l *openLog) watchFrom() (object.Revision, fingerprint) {
	switch k := &l.known; {
	case k.plain:
		return l.tail.have + 1, fingerprint{}
	case k.check.Revision > 0 && k.check.Revision <= l.tail.have:
		return k.check.Revision, k.check
	}
	return max(1, l.tail.have), fingerprint{}
}

// currentMark returns the log's mark as of now.
func (l *openLog) currentMark() coord.Recorded {
	k := &l.known
	_, through := l.queue.stored()
	check := k.check
	if check.SHA256 == (object.SHA256{}) { // only its first record is known
		check.Revision = 0
	}
	return coord.Recorded{
		Timeline: k.timeline, Highest: max(k.highest, l.tail.have), Through: through.rev,
		Time: through.at.UTC(),
		From: k.from, RaftTerm: k.term, AuthRevision: k.users.last.AuthRevision,
		Check: check.Revision, CheckSHA256: check.SHA256, Gaps: k.gaps, Host: l.o.Host,
		Steward: steward(),
	}
}

// resumeAt continues a log that ends at have. rec is what its marks say.
func (l *openLog) resumeAt(t object.Timeline, have object.Revision, m *member, rec coord.Recorded) error {
	if err := l.tail.restart(have); err != nil {
		return err
	}
	l.known = knowledge{
		located: true, timeline: t, term: rec.RaftTerm, resumed: have,
		check:   fingerprint{Revision: rec.Check, SHA256: rec.CheckSHA256},
		highest: max(rec.Highest, have), from: rec.From, large: bulky(m.DBSize-l.based, m.rev-have),
		gaps: l.spooledGaps(t), suspect: l.known.suspect, version: m.Version,
	}
	if c := rec.Check; c > have || have-c > checkMax {
		l.known.check = fingerprint{}
	}
	if rec.Through == have && !rec.Time.IsZero() && rec.Time.Before(l.o.now()) {
		l.tail.wasNewest(rec.Time) // no segment has the idle time before the last recorder's end
	}
	l.notes, l.book.listed = nil, time.Time{} // leases that were only in the notes are listed again
	l.queue.restart(t, have)
	l.update(func(s *Status) {
		s.Timeline, s.Received, s.Stored, s.Through, s.ThroughTime = t, have, 0, 0, time.Time{}
	})
	return nil
}

// spooledGaps returns the gaps that an earlier process noted in the spool, perhaps nowhere else.
func (l *openLog) spooledGaps(t object.Timeline) []coord.RecordedGap {
	end, ok := l.queue.endOf(t)
	if !ok {
		return nil
	}
	return slices.Clone(end.Gaps)
}

// beginTimeline starts the log of a timeline without one, at the cluster's newest revision. Its mark is
// written at once, since the snapshot that is now needed takes its timeline from there (repo.NextTimeline).
func (l *openLog) beginTimeline(ctx context.Context, t object.Timeline, m *member) error {
	if err := l.resumeAt(t, m.rev, m, coord.Recorded{From: m.rev}); err != nil {
		return err
	}
	l.noteMembers(ctx, m, t, nil) // before the mark, which another side of the cluster could follow
	if err := l.putMark(ctx); err != nil {
		return err
	}
	l.demandSnapshot(SignalFirst, m.rev,
		"the change log of timeline %s begins after revision %d and needs a full snapshot", t, m.rev)
	return nil
}

// putMark writes the mark before anything is recorded. After an error, the log is located again.
func (l *openLog) putMark(ctx context.Context) error {
	err := l.o.Repo.Marks().PutRecorded(ctx, l.currentMark())
	l.known.located = err == nil
	return err
}

// contradiction returns why the cluster cannot be the recorded one, or "".
func (l *openLog) contradiction(m *member) string {
	k := &l.known
	if m.cluster != k.timeline.Cluster {
		return fmt.Sprintf("the cluster ID changed from %s to %s", k.timeline.Cluster, m.cluster)
	}
	if why := m.wentBack(l.tail.have, k.term); why != "" {
		return why
	}
	k.term, k.highest, k.version = max(k.term, m.term), max(k.highest, m.rev), m.Version
	return ""
}

// endTimeline closes the timeline: what the cluster writes from now on is another history. The next locate
// begins its log.
func (l *openLog) endTimeline(ctx context.Context, why string) {
	rec := l.currentMark()
	rec.Ended = why
	l.tail.rollback()
	if err := l.sealTail(); err != nil {
		l.o.Log.Error("end of the timeline not recorded", "error", err)
	}
	l.known.located, l.known.away, l.ended = false, false, &rec
	err := l.o.Repo.Marks().PutRecorded(ctx, rec)
	l.queue.noteEnded(rec, err == nil)
	if err != nil {
		// The next locate stores it before anything else.
		l.o.Log.Error("end of the timeline not stored", "error", err)
	}
	l.demandSnapshot(SignalEnded, 0, "timeline %s has ended: %s", rec.Timeline, why)
}

// followEvery is how often the log follows another recorder into a new timeline. Two members with different
// histories would otherwise end each other's timeline again and again, with a full snapshot each time.
const followEvery = time.Hour

// endedElsewhere returns why another recorder has ended the timeline, or "" if it has not, or if this log
// followed another recorder recently.
func (l *openLog) endedElsewhere() string {
	if l.known.ended == "" || !l.followed.IsZero() && time.Since(l.followed) < followEvery {
		return ""
	}
	l.followed = time.Now()
	return l.known.ended
}

// gap gives up the revisions up to `to` and continues after them.
func (l *openLog) gap(to object.Revision, reason GapReason, why string, needFull bool) error {
	if err := l.sealTail(); err != nil {
		return err
	}
	g := coord.RecordedGap{
		From: l.tail.have + 1, To: to, Reason: why, Time: l.o.now().UTC(),
		Final: reason == GapOversized || reason == GapUndecodable || reason == GapUnproven,
	}
	if err := l.tail.restart(to); err != nil {
		return err
	}
	l.queue.skipGap(to)
	l.update(func(s *Status) { s.Received = to })
	l.expectVerdict()
	k := &l.known
	k.check, k.plain, k.faults, k.highest = fingerprint{}, false, 0, max(k.highest, to)
	k.attempts, k.recorded, k.decided = 0, false, needFull
	k.gaps = append(k.gaps, g)[max(0, len(k.gaps)+1-gapsMax):]
	l.signal(Signal{
		Kind: SignalGap, NeedFull: needFull, Timeline: k.timeline, From: g.From, To: g.To, Reason: reason,
		Text: why,
	})
	return nil
}

// gapsMax is how many gaps a recorder remembers for its mark.
const gapsMax = 32

// demandSnapshot demands a full snapshot of the timeline, at revision `to` or above.
func (l *openLog) demandSnapshot(kind SignalKind, to object.Revision, format string, args ...any) {
	l.signal(Signal{
		Kind: kind, NeedFull: true, Timeline: l.known.timeline, To: to, Text: fmt.Sprintf(format, args...),
	})
}

// suspectVersion demands a full snapshot at intervals while the server's version is known to lose events.
func (l *openLog) suspectVersion(why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.known.suspect) < l.o.SuspectEvery {
		return
	}
	l.known.suspect = time.Now()
	l.demandSnapshot(SignalSuspect, 0,
		"watches of etcd %s have known bugs (%s): full snapshots compensate until it is upgraded",
		l.known.version, why)
}

// wakeFlush tells flushLate that the segment has its first event, or may have lost it.
func (l *openLog) wakeFlush() {
	select {
	case l.first <- struct{}{}:
	default:
	}
}

// flushLate closes segments whose first change has waited for Options.Flush, until ctx ends. A segment that
// cannot be closed stays open and is tried again; a session that finds it too long ends.
func (l *openLog) flushLate(ctx context.Context) {
	const forever = 1<<63 - 1
	for ctx.Err() == nil {
		l.mu.Lock()
		pause := time.Duration(forever)
		if !l.tail.empty() && !l.late {
			pause = l.tail.since.Add(l.o.Flush).Sub(l.o.now())
		}
		if pause <= 0 && pause > -leasesWait && (l.asking.Load() || len(l.tail.leases) > 0) {
			pause = leasesWait / 100 // no later segment may come that could have their TTLs
		}
		if pause <= 0 {
			pause = forever
			if l.late = l.tail.halfway(); !l.late {
				if err := l.sealTail(); err != nil {
					l.o.Log.Error("segment not closed", "error", err)
					pause = l.o.Flush
				}
			}
		}
		l.mu.Unlock()
		if pause < forever {
			_ = wait.Sleep(ctx, pause)
			continue
		}
		select {
		case <-l.first:
		case <-ctx.Done():
		}
	}
}
