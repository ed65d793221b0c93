package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// latency is one of a disk's, with its thresholds in seconds.
type latency struct {
	kind                    Kind
	name                    string
	info, warning, critical float64 // critical 0: never
}

var (
	fsync  = latency{"slow-fsync", "fsync", 0.010, 0.5, 1}
	commit = latency{"slow-commit", "commit", 0.025, 0.25, 0}
)

// disks judges how fast the disks are.
func (j *judge) disks() {
	for _, a := range j.ours() {
		if a.Metrics != nil {
			before := j.History.metrics(a.MemberID, j.Now.Add(-window))
			found := len(j.found)
			j.disk(a, fsync, a.Metrics.Fsync, before.Fsync)
			if Worst(j.found[found:]) == Info {
				j.slowSyncs(a)
			}
			j.disk(a, commit, a.Metrics.Commit, before.Commit)
		}
	}
}

// recently is the time in which two slow syncs are a warning.
const recently = 2 * time.Minute

// slowSyncs counts single syncs, which a percentile hides among many fast ones. The metrics have no times, so
// that takes an earlier survey, or a member that has just started.
func (j *judge) slowSyncs(a *probe.Answer) {
	before := j.History.metrics(a.MemberID, j.Now.Add(-recently))
	isOwn := func(c host.Cause) bool {
		return c.ID == host.SlowDisk && j.Examined.Member == j.name(a.MemberID)
	}
	isUndated := before.Started.IsZero() && j.Now.Sub(a.Metrics.Started) > recently
	if isUndated || slices.ContainsFunc(j.Examined.Faults, isOwn) {
		return
	}
	h := a.Metrics.Fsync.Since(before.Fsync)
	i := slices.IndexFunc(h.Buckets, func(b probe.Bucket) bool { return b.Le >= 1 })
	if i < 0 || h.Count < h.Buckets[i].Count+2 {
		return
	}
	j.add(Warning, fsync.kind, a.MemberID, draft{
		Text:     "slow disk: writes to its log take over a second",
		Evidence: fmt.Sprintf("%d within two minutes", h.Count-h.Buckets[i].Count), Next: ownDisk,
	})
}

var ownDisk = hint.Plain("give etcd a disk of its own, an SSD; check what else writes to it")

func (j *judge) disk(a *probe.Answer, l latency, all, before probe.Histogram) {
	h, since, confidence := all.Since(before), "recently", Certain
	if before.Count == 0 || h.Count >= all.Count {
		// it may be long ago
		since, confidence = "since "+a.Metrics.Started.UTC().Format(time.RFC3339), Likely
	}
	p99, ok := h.Quantile(0.99)
	if !ok || p99 < l.info || h.Count < 100 { // with fewer, the 99th percentile is the slowest of all
		return
	}
	severity := Info
	switch {
	case l.critical > 0 && p99 >= l.critical:
		severity = Critical
	case p99 >= l.warning:
		severity = Warning
	}
	j.add(severity, l.kind, a.MemberID, draft{
		Text: fmt.Sprintf("slow disk: p99 %s latency is %.0f ms (etcd recommends < %.0f ms)", l.name,
			p99*1000,
			l.info*1000),
		Evidence:   fmt.Sprintf("99th percentile of %d, %s", h.Count, since),
		Next:       ownDisk,
		Confidence: confidence,
	})
}

const (
	clockWarning = 2 * time.Second
	// clockMargin is the error of an HTTP date, which is cut to the second, besides the time in transit.
	clockMargin = 500 * time.Millisecond
)

// clocks judges the members' clocks. If all differ from this host's in one direction, this host's is wrong.
func (j *judge) clocks() {
	var known []*probe.Answer
	behind, ahead := true, true
	for _, a := range j.up {
		if a.ClockKnown {
			known = append(known, a)
			behind = behind && a.Clock < -clockWarning-clockMargin
			ahead = ahead && a.Clock > clockWarning+clockMargin
		}
	}
	if len(known) > 1 && (behind || ahead) {
		j.add(Warning, "clock", 0, draft{
			Text:     "this host's clock differs from all members'",
			Evidence: "theirs is " + offset(known[0].Clock),
			Next:     hint.F("check the time synchronisation here: {timedatectl}"),
		})
		return
	}
	for _, a := range known {
		if a.Clock.Abs() > clockWarning+clockMargin+a.RTT/2 {
			j.add(Warning, "clock", a.MemberID, draft{
				Text:     "its clock differs from this host's",
				Evidence: offset(a.Clock) + ", to half a second",
				Next:     hint.F("check the time synchronisation, on its host: {timedatectl}"),
			})
		}
	}
}

func offset(d time.Duration) string {
	if d < 0 {
		return fmt.Sprintf("%.1f s behind", -d.Seconds())
	}
	return fmt.Sprintf("%.1f s ahead", d.Seconds())
}

// keptSorts say what a thing is, and how long it is kept as a way back.
var keptSorts = []struct {
	sort host.KeptSort
	what string
	wait time.Duration
}{
	{host.OldData, "old data of etcd, not encrypted", week},
	{host.UnusedData, "restored data that etcd does not use, not encrypted", week},
	{host.Leftover, "temporary data of a killed command, not encrypted", 0},
	{host.OldSnapshot, "snapshots that are in no configured store", week},
	{host.OldFile, "earlier versions of files", week},
	{host.HeldManifest, "the manifests of held pods", 0},
}

const (
	week = 7 * 24 * time.Hour
	// abandonedAfter tells a leftover from the files of a command that still runs.
	abandonedAfter = 24 * time.Hour
)

// setAside comes after all other checks: it advises no removal unless they have found the cluster sound.
func (j *judge) setAside() {
	obstacle := j.whyKeep()
	for _, s := range keptSorts {
		var lines, due []string
		for _, k := range j.Examined.Kept {
			if k.Sort != s.sort || k.Sort == host.Leftover && j.Now.Sub(k.Since) < abandonedAfter {
				continue
			}
			when, from := "can go now", k.Since.Add(s.wait)
			switch {
			case k.Sort == host.HeldManifest:
				when = "must stay until the pod is released"
			case from.After(j.Now):
				when = "can go after " + from.UTC().Format(time.DateOnly)
			case obstacle != "":
				when = "can go once " + obstacle
			default:
				due = append(due, k.Path)
			}
			lines = append(lines, k.Path+" "+when)
		}
		d := draft{
			Text: "earlier commands have set aside " + s.what, Evidence: strings.Join(lines, "; "),
			Next: hint.Plain("keep it until then"),
		}
		if due != nil {
			d.Next = hint.F("unless you still need it: {rm -r %s}", due)
		}
		if lines != nil {
			j.add(Info, SetAside, 0, d)
		}
	}
}

// whyKeep returns what must hold before anything is removed; "" if it does.
func (j *judge) whyKeep() string {
	b := j.Backup
	switch {
	case j.Examined.MayHavePlan || b == nil || b.Err != nil || b.Upkeep.Plan != nil:
		return "no plan can be unfinished"
	case j.View == nil || len(j.View.Answering()) == 0 ||
		slices.ContainsFunc(j.found, func(f Finding) bool { return f.Severity == Critical }):
		return "the cluster answers, and nothing is critical"
	}
	return ""
}
