package daemon

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"etcd-steward/backup/recorder"
)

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
	recorder.SignalFirst, recorder.SignalGap, recorder.SignalAuth, recorder.SignalSuspect, recorder.SignalUnproven,
	recorder.SignalEnded, recorder.SignalDamaged,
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
