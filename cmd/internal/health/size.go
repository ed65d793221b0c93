package health

import (
	"fmt"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/maintain"
)

// Thresholds of the database's size. Those of the quota are from etcd's own alerts.
const (
	quotaWarning   = 0.80 // of the quota
	quotaCritical  = 0.95
	growthWarning  = 3 * 24 * time.Hour // until the quota is reached
	growthCritical = 4 * time.Hour
)

// alarms judges the alarms that etcd has raised. An alarm outlives its member (etcd issue 14379).
func (j *judge) alarms() {
	for _, al := range maintain.Alarms(j.View) {
		severity, kind, f := Critical, Kind("alarm-other"), draft{Evidence: "alarm " + al.Kind}
		switch {
		case al.Gone:
			severity, kind = Warning, "alarm-of-gone-member"
			f.Text, f.Next = "an alarm of a removed member still affects the whole cluster", j.disarm()
			f.Recoverable = true
		case al.Kind == "NOSPACE":
			kind = AlarmNoSpace
			f.Text, f.Next = "the database is full: the whole cluster refuses writes", j.nospace(al.Member)
			f.Evidence += "; steward nospace --dry-run shows the prefixes that fill it"
		case al.Kind == "CORRUPT":
			kind = AlarmCorrupt
			f.Text, f.Next = "etcd found its data corrupt", j.diverged(al.Member)
			if len(j.sides.Differences) > 0 && !j.sides.Suspects().Has(al.Member) {
				f.Text = "etcd found that the members' data differ, and refuses all writes"
				f.Evidence += "; it is " + j.names(j.sides.Suspects()) + " that differs from most"
				al.Member = 0 // etcd blames whoever differs from the leader
			}
			if len(disarmGates(j.View)) == 0 {
				f.Next = hint.F("the data of all members is equal now, so: {steward alarm disarm}")
			}
		default:
			f.Text, f.Next = "an alarm is raised", hint.F("{steward alarm list}")
		}
		j.add(severity, kind, al.Member, f)
	}
}

// size judges the database against its quota, now and at the current growth rate.
func (j *judge) size() {
	for _, a := range j.ours() {
		if a.Quota <= 0 || a.DBSize <= 0 {
			continue
		}
		share := float64(a.DBSize) / float64(a.Quota)
		f := draft{Evidence: fmt.Sprintf("%s of %s (%.0f %%), %s of it in use", term.Bytes(a.DBSize),
			term.Bytes(a.Quota), share*100, term.Bytes(a.DBInUse))}
		switch {
		case share >= quotaCritical:
			f.Text,
				f.Next = "its database is about to reach its quota: then the whole cluster refuses writes",
				j.shrink(a)
			j.add(Critical, "quota", a.MemberID, f)
		case share >= quotaWarning:
			f.Text, f.Next = "its database is close to its quota", j.shrink(a)
			j.add(Warning, "quota", a.MemberID, f)
		}
		perSecond, over := j.History.growth(a.MemberID, a, j.Now)
		if perSecond <= 0 || a.DBSize >= a.Quota {
			continue
		}
		seconds := float64(a.Quota-a.DBSize) / perSecond
		if seconds > growthWarning.Seconds() {
			continue
		}
		left, severity := time.Duration(seconds*float64(time.Second)), Warning
		if left <= growthCritical {
			severity = Critical
		}
		j.add(severity, "growth", a.MemberID, draft{
			Text: "at the current growth rate, its database reaches its quota in " + span(left),
			Evidence: fmt.Sprintf("%s, %s per hour over the last %s", f.Evidence,
				term.Bytes(int64(perSecond*3600)),
				span(over)), Next: j.shrink(a), Confidence: Likely,
		})
	}
}

// fragments judges how much of the file is free.
func (j *judge) fragments() {
	for _, a := range j.ours() {
		free := maintain.FreeShare(a)
		if a.DBInUse > 0 && a.DBSize >= maintain.DefaultMinSize && free >= maintain.DefaultMinFree {
			j.add(Warning, "fragmentation", a.MemberID, draft{
				Text:     "much of its database file is free space",
				Evidence: fmt.Sprintf("%.0f %% of %s", free*100, term.Bytes(a.DBSize)),
				Next:     j.allowed(hint.F("{steward defrag}"), defragGates(j.View)),
			})
		}
	}
}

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
