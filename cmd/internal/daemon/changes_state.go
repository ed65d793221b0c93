package daemon

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/fail"
)

// changesState is the state of one cluster's change log. It survives reloads.
type changesState struct {
	mu       sync.Mutex
	limit    time.Duration // of age, above which the daemon is not ready
	spoolMax int64
	since    time.Time // start of this daemon
	live     func() recorder.Status
	prove    func()
	proven   object.SnapshotID // the last one for which a proof was requested
	last     recorder.Status   // of the last recorder that ended, with the counters of all
	problem  error             // why no recorder runs
	gaps     map[recorder.GapReason]uint64
	lastGap  time.Time // seen by this daemon
	demanded map[recorder.SignalKind]uint64
	lag      lagCount
	uploaded time.Time       // when this daemon last stored a segment
	mark     *coord.Recorded // as it was last read
	markRead time.Time
	broken   string // why the end of the log cannot be restored
	growth   logGrowth
}

func newChangesState() *changesState {
	return &changesState{
		since: time.Now(), gaps: map[recorder.GapReason]uint64{},
		demanded: map[recorder.SignalKind]uint64{},
	}
}

func (c *changesState) configure(limit time.Duration, spoolMax int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit, c.spoolMax = limit, spoolMax
}

// attach sets the running recorder.
func (c *changesState) attach(live func() recorder.Status, prove func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live, c.prove = live, prove
}

// detach keeps the last status of the recorder.
func (c *changesState) detach() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = c.statusLocked()
	c.live, c.prove = nil, nil
}

// addCounters returns s with the counters of past added.
func addCounters(past, s recorder.Status) recorder.Status {
	s.Events += past.Events
	s.Segments += past.Segments
	s.Bytes += past.Bytes
	s.Plain += past.Plain
	s.Sealed += past.Sealed
	s.UploadFailures += past.UploadFailures
	s.Reconnects += past.Reconnects
	s.Turns += past.Turns
	s.Healed += past.Healed
	return s
}

// status returns the status of the current or last recorder, with the counters of all.
func (c *changesState) status() recorder.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.statusLocked()
}

func (c *changesState) statusLocked() recorder.Status {
	if c.live != nil {
		return addCounters(c.last, c.live())
	}
	s := c.last
	s.State = cmp.Or(s.State, recorder.Starting)
	return s
}

// setProblem records why no recorder runs, and reports whether the reason is new.
func (c *changesState) setProblem(err error) (news bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	news = err != nil && (c.problem == nil || c.problem.Error() != err.Error())
	c.problem = err
	return news
}

func (c *changesState) countSignal(s recorder.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.Reason != "" {
		c.gaps[s.Reason]++
		c.lastGap = time.Now()
	}
	if s.NeedFull {
		c.demanded[s.Kind]++
	}
}

func (c *changesState) countStored(_ object.Segment, lag time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lag.add(lag)
	c.uploaded = time.Now()
}

// proveAfter requests one proof for a snapshot, if this daemon records. A snapshot from before the daemon's
// start gets none: a proof delays a member's writes, and so does the catch-up that follows a start.
func (c *changesState) proveAfter(id object.SnapshotID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if id == c.proven || id.Time().Before(c.since.Truncate(time.Millisecond)) {
		return
	}
	if c.proven = id; c.prove != nil {
		c.prove()
	}
}

func (c *changesState) setMark(m coord.Recorded) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.Time.IsZero() && c.mark != nil { // the first mark of a timeline says nothing about a lag
		m.Through, m.Time = c.mark.Through, c.mark.Time
	}
	c.mark, c.markRead = &m, time.Now()
}

// lastMark returns the mark, and when it was read; both are zero if there is none.
func (c *changesState) lastMark() (m coord.Recorded, read time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mark != nil {
		m = *c.mark
	}
	return m, c.markRead
}

// setCatalog checks the recorded timeline against a listing of the repository.
func (c *changesState) setCatalog(catalog *repo.Catalog) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mark != nil {
		c.broken = findUnreached(catalog, c.mark.Timeline)
	}
}

func (c *changesState) isBroken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.broken != ""
}

// findUnreached returns why the newest segment of a timeline cannot be restored; "" if a full snapshot leads
// to it.
func findUnreached(catalog *repo.Catalog, t object.Timeline) string {
	segs := catalog.SegmentsOf(t)
	var last object.Revision
	for _, s := range segs {
		last = max(last, s.Last)
	}
	var to object.Revision
	for _, w := range changelog.Windows(changelog.SnapshotsOf(catalog), segs) {
		if w.Timeline == t {
			to = max(to, w.To)
		}
	}
	if to >= last {
		return ""
	}
	return fmt.Sprintf("changes are recorded up to revision %d, but can be restored only up to %d", last, to)
}

// recorded returns how far the change log is stored, and as of when, from the recorder or the newer mark. A
// mark dated ahead by more than maxSkew is ignored: it must not hide that recording has stopped.
func (c *changesState) recorded(s recorder.Status) (rev object.Revision, at time.Time) {
	rev, at = s.Through, s.ThroughTime
	if c.mark != nil && c.mark.Time.After(at) && !c.mark.Time.After(wallNow().Add(maxSkew)) {
		rev, at = c.mark.Through, c.mark.Time
	}
	return rev, at
}

// facts returns the state of the change log for package health.
func (c *changesState) facts(pending []demand) *health.Recorder {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.statusLocked()
	rev, at := c.recorded(s)
	r := &health.Recorder{
		Started: c.since, State: describeStatus(s), Through: at, Revision: int64(rev), Limit: c.limit,
		Unreached: c.broken,
	}
	switch works := c.live != nil && (s.State == recorder.Recording || s.State == recorder.Standby); {
	case s.State == recorder.SpoolFull:
		r.Stopped = "spool full, recording paused until the store accepts uploads: " + s.UploadProblem
	case c.problem == nil || works:
	case fail.ExitCode(c.problem) == fail.Unsafe:
		r.Stopped = "recording refused: " + c.problem.Error()
	default:
		r.Stopped = "recording failed: " + c.problem.Error()
	}
	if i := slices.IndexFunc(pending, func(d demand) bool { return d.revision > 0 }); i >= 0 && c.broken == "" {
		r.Unreached = fmt.Sprintf("a full snapshot at revision %d or later is missing (%s)",
			pending[i].revision, pending[i].kind)
	}
	return r
}

// summary is shown by systemctl status.
func (c *changesState) summary(now time.Time) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	rev, at := c.recorded(c.statusLocked())
	if at.IsZero() {
		return "no changes recorded yet"
	}
	return fmt.Sprintf("changes recorded to revision %d, as of %s ago", rev, now.Sub(at).Round(time.Second))
}

func describeStatus(s recorder.Status) string {
	out := string(s.State)
	for _, p := range []string{s.Problem, s.UploadProblem} {
		if p != "" {
			out += ": " + p
		}
	}
	return out
}

// The metrics of the change log.
var (
	mChState = metric("changes_state",
		"1 for the current state of this daemon's recorder, 0 for the others.", "state")
	mChRevision = metric("changes_recorded_revision", "Last revision up to which everything is in the store.")
	mChRecorded = metric("changes_recorded_timestamp_seconds",
		"Time up to which everything is in the store; it advances while nothing changes.")
	mChAge      = metric("changes_age_seconds", "Time span of the changes that would be lost now.")
	mChAgeLimit = metric("changes_age_limit_seconds", "Change log age above which the daemon is not ready.")
	mChReceived = metric("changes_received_revision", "Last revision received by this daemon.")
	mChEvents   = metric("changes_events_total", "Events recorded by this daemon.")
	mChBytes    = metric("changes_stored_bytes_total", "Size of the segments stored by this daemon.")
	mChSegments = metric("changes_segments_total", "Segments stored by this daemon.")
	mChLag      = metric("changes_lag_seconds", "Time from a segment's first change until it was stored.")
	mChSpool    = metric("changes_spool_bytes", "Size of the changes that wait for the store.")
	mChSpoolMax = metric("changes_spool_limit_bytes", "Limit of the spool.")
	mChFailures = metric("changes_upload_failures_total", "Failed attempts to store a segment.")
	mChReconn   = metric("changes_reconnects_total", "How often the watch was interrupted.")
	mChTurns    = metric("changes_turns_total", "How often this daemon took over recording.")
	mChHealed   = metric("changes_healed_total", "Faulty watches that another watch corrected.")
	mChGaps     = metric("changes_gaps_total", "Times that revisions were not recorded, by reason.", "reason")
	mChGapTime  = metric("changes_last_gap_timestamp_seconds",
		"When the last gap in the change log occurred; absent if never.")
	mChDemanded = metric("changes_snapshots_demanded_total",
		"Full snapshots demanded by the change log, by reason.", "reason")
	mChProof   = metric("changes_proof_revision", "Newest revision with a HashKV from a member, as a proof.")
	mChProofAt = metric("changes_proof_timestamp_seconds", "When a member returned the newest proof.")
)

// recorderStates maps every state to its label.
var recorderStates = map[recorder.State]string{
	recorder.Starting: "starting", recorder.Standby: "standby", recorder.Recording: "recording",
	recorder.Reconnecting: "reconnecting",
	recorder.SpoolFull:    "full", recorder.Stopped: "stopped",
}

// signalKinds are shown from the start, like recorder.GapReasons, so that the first one is an increase.
var signalKinds = []recorder.SignalKind{
	recorder.SignalFirst, recorder.SignalGap, recorder.SignalAuth, recorder.SignalSuspect,
	recorder.SignalUnproven, recorder.SignalEnded, recorder.SignalDamaged,
}

func (c *changesState) collect(to sink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.statusLocked()
	for state, word := range recorderStates {
		gauge(to, mChState, truth(s.State == state), word)
	}
	if rev, at := c.recorded(s); !at.IsZero() {
		gauge(to, mChRevision, rev)
		timestamp(to, mChRecorded, at)
		gauge(to, mChAge, max(0, time.Since(at).Seconds()))
	}
	gauge(to, mChAgeLimit, c.limit.Seconds())
	if s.Received > 0 {
		gauge(to, mChReceived, s.Received)
	}
	counter(to, mChEvents, s.Events)
	counter(to, mChBytes, s.Bytes)
	counter(to, mChSegments, s.Segments)
	counter(to, mChFailures, s.UploadFailures)
	counter(to, mChReconn, s.Reconnects)
	counter(to, mChTurns, s.Turns)
	counter(to, mChHealed, s.Healed)
	c.lag.collect(to)
	gauge(to, mChSpool, s.WaitingBytes)
	gauge(to, mChSpoolMax, c.spoolMax)
	for _, why := range recorder.GapReasons {
		counter(to, mChGaps, c.gaps[why], string(why))
	}
	for _, kind := range signalKinds {
		counter(to, mChDemanded, c.demanded[kind], string(kind))
	}
	timestamp(to, mChGapTime, c.newestGap())
	if s.Proof > 0 {
		gauge(to, mChProof, s.Proof)
		timestamp(to, mChProofAt, s.ProofTime)
	}
}

// newestGap returns when revisions were last not recorded by any daemon; zero if never.
func (c *changesState) newestGap() time.Time {
	at := c.lastGap
	if c.mark != nil {
		for _, g := range c.mark.Gaps {
			if g.Time.After(at) {
				at = g.Time
			}
		}
	}
	return at
}

// lagBounds are in seconds; the default flush interval is 10.
var lagBounds = [...]float64{1, 2, 5, 10, 11, 12, 15, 30, 60, 300, 1800, 7200}

type lagCount struct {
	below [len(lagBounds)]uint64
	n     uint64
	sum   float64
}

func (l *lagCount) add(d time.Duration) {
	l.n++
	l.sum += d.Seconds()
	for i, b := range lagBounds {
		if d.Seconds() <= b {
			l.below[i]++
		}
	}
}

func (l *lagCount) collect(to sink) {
	buckets := map[float64]uint64{}
	for i, b := range lagBounds {
		buckets[b] = l.below[i]
	}
	to.ch <- prometheus.MustNewConstHistogram(mChLag, l.n, l.sum, buckets, to.labels...)
}
