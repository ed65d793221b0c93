package recorder

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"etcd-steward/backup/repo/object"
)

// State is what a recorder is doing.
type State string

// The states.
const (
	Starting     State = "starting"
	Standby      State = "standby"       // another daemon records
	Recording    State = "recording"     // a member is watched
	Reconnecting State = "reconnecting"  // between members, or waiting for one
	SpoolFull    State = "spool is full" // the watch is not read until the store accepts what waits
	Stopped      State = "stopped"
)

// Status is a recorder's state, for metrics and people. Counters start with New.
type Status struct {
	State    State
	Problem  string // why it is reconnecting; "" while recording
	Timeline object.Timeline
	// Endpoint and Member are those of the watched member.
	Endpoint string
	Member   uint64
	// Received is the last revision that was received whole. Stored is the last one that is in the store with
	// all before it.
	Received, Stored object.Revision
	// Through was the cluster's newest revision at ThroughTime, and everything up to it is in the store. Only
	// later changes can be lost.
	Through     object.Revision
	ThroughTime time.Time
	// Events, Segments and Bytes count what was stored, Bytes compressed.
	Events, Segments, Bytes int64
	// Plain and Sealed are the bytes of the closed segments, before and after their compression.
	Plain, Sealed int64
	// Waiting is the number of segments that are not in the store yet, WaitingBytes their size.
	Waiting, WaitingBytes int64
	UploadFailures        int64
	UploadProblem         string // the last upload's error; "" after a success
	Reconnects            int64
	// Turns is how often this recorder became the one that records.
	Turns int64
	// Healed counts watches that omitted, repeated or reordered revisions, which another watch then
	// delivered.
	Healed int64
	Leases int
	// Proof is the newest revision with a member's HashKV.
	Proof     object.Revision
	ProofTime time.Time

	fullReported bool
}

// SignalKind is the kind of a signal.
type SignalKind string

// The kinds of signals.
const (
	SignalFirst    SignalKind = "first"    // the log has no full snapshot to follow
	SignalGap      SignalKind = "gap"      // revisions From to To were not recorded
	SignalAuth     SignalKind = "auth"     // users, roles or permissions changed, which a watch does not show
	SignalSuspect  SignalKind = "suspect"  // the server's version is known to lose events
	SignalUnproven SignalKind = "unproven" // the log could not be shown to continue where it ended
	SignalEnded    SignalKind = "ended"    // the timeline has ended
	SignalHealed   SignalKind = "healed"   // another watch delivered what a faulty one had omitted
	SignalFull     SignalKind = "full"     // the spool is full: the store has been unreachable for long
	SignalDamaged  SignalKind = "damaged"  // a spooled segment was damaged or lost
)

// GapReason is why revisions were not recorded, in a word.
type GapReason string

// The reasons.
const (
	GapCompacted GapReason = "compacted" // history was compacted before it was read
	GapBehind    GapReason = "behind"    // reading it would have harmed the member
	GapMissing   GapReason = "missing"   // the member's watch omits them
	GapRepeated  GapReason = "repeated"  // the member's watch repeats others instead
	// GapOversized: an event exceeds what a segment can hold, or a message what is read into memory.
	GapOversized   GapReason = "oversized"
	GapUndecodable GapReason = "undecodable" // the member's messages cannot be decoded
	GapDamaged     GapReason = "damaged"     // the spooled segment was damaged or lost
	GapUnproven    GapReason = "unproven"    // they may belong to another history than the revisions before
)

// GapReasons are all reasons.
var GapReasons = []GapReason{
	GapCompacted, GapBehind, GapMissing, GapRepeated, GapOversized, GapUndecodable, GapDamaged, GapUnproven,
}

// Signal is an event that needs attention. NeedFull demands a full snapshot soon: one of Timeline
// at revision To or above, if To is set.
type Signal struct {
	Kind     SignalKind
	NeedFull bool
	Timeline object.Timeline
	From, To object.Revision // of a gap
	Reason   GapReason       // of SignalGap and SignalDamaged
	Text     string          // one line for people
}

// reporter keeps a recorder's Status and passes on its signals.
type reporter struct {
	mu     sync.Mutex
	status Status
	own    []object.SnapshotID // of its latest segments
	log    *slog.Logger
	notify func(Signal)
}

func (p *reporter) update(f func(*Status)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.status)
}

// signalLines are how signals are logged.
var signalLines = map[SignalKind]struct {
	level slog.Level
	text  string
}{
	SignalFirst:    {slog.LevelInfo, "full snapshot needed for the change log"},
	SignalGap:      {slog.LevelWarn, "revisions not recorded"},
	SignalAuth:     {slog.LevelInfo, "users, roles or permissions changed"},
	SignalSuspect:  {slog.LevelWarn, "etcd version known to lose watch events"},
	SignalUnproven: {slog.LevelWarn, "continuity of the change log not proven"},
	SignalEnded:    {slog.LevelError, "timeline ended"},
	SignalHealed:   {slog.LevelInfo, "missing revisions received from another watch"},
	SignalFull:     {slog.LevelWarn, "spool full"},
	SignalDamaged:  {slog.LevelError, "spooled segment lost"},
}

// signal informs the daemon and logs.
func (p *reporter) signal(s Signal) {
	line := signalLines[s.Kind]
	data := []any{"timeline", s.Timeline.String()}
	if s.From > 0 {
		data = append(data, "from", int64(s.From), "to", int64(s.To))
	}
	if s.Reason != "" {
		data = append(data, "reason", string(s.Reason))
	}
	p.log.Log(context.Background(), line.level, line.text,
		append(data, "detail", s.Text, "snapshot_demanded", s.NeedFull)...)
	p.notify(s)
}

// reportFull signals once that the spool is full.
func (p *reporter) reportFull(q *queue) {
	if !q.full() {
		return
	}
	var reported bool
	p.update(func(st *Status) { reported, st.fullReported = st.fullReported, true })
	if !reported {
		n, size := q.waiting()
		p.signal(Signal{Kind: SignalFull, Text: fmt.Sprintf(
			"%d bytes (segments: %d) wait for the store; the watch is not read until it accepts them", size,
			n)})
	}
}
