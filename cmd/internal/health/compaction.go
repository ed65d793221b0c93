package health

import (
	"fmt"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

const (
	// longHistory is from how many revisions on a missing compaction is worth a remark.
	longHistory = 10_000
	// compactionAge is far above the usual intervals: an API server compacts every five minutes.
	compactionAge = 7 * 24 * time.Hour

	autoCompaction = "unless a client compacts, set --auto-compaction-retention=1h on every member, one by one"
)

// isNeverCompacted reports whether a member is known to have every revision since its first.
func isNeverCompacted(a *probe.Answer) bool {
	return (a.Metrics != nil || a.Hash != nil) && history(a) == a.Revision
}

// keepCompact returns how a database that was never compacted stays small after it has been shrunk.
func keepCompact(a *probe.Answer) hint.Text {
	if !isNeverCompacted(a) {
		return hint.Text{}
	}
	return hint.Plain(autoCompaction)
}

// compaction finds a cluster that keeps every old value, and so grows until it refuses writes.
func (j *judge) compaction() {
	for _, a := range j.ours() {
		evidence := fmt.Sprintf("it keeps %d revisions", history(a))
		switch {
		case history(a) < longHistory:
			continue
		case isNeverCompacted(a):
			evidence += ", and was never compacted"
		case a.Metrics != nil && j.Now.Sub(lastCompaction(a.Metrics, j.Now)) > compactionAge:
			evidence += ", and was not compacted for " + span(j.Now.Sub(lastCompaction(a.Metrics, j.Now)))
		default:
			continue
		}
		j.add(Info, "never-compacts", 0, draft{
			Text:     "nothing compacts the history, so the database grows with every write",
			Evidence: evidence, Next: hint.Plain(autoCompaction), Confidence: Likely,
		})
		return
	}
}

// lastCompaction returns the latest time at which a member can have been compacted.
func lastCompaction(m *probe.Metrics, now time.Time) time.Time {
	switch {
	case m.Compactions.Last.After(m.Started):
		return m.Compactions.Last
	case m.Started.IsZero() || m.Compactions.Finished > 0:
		return now
	}
	return m.Started
}
