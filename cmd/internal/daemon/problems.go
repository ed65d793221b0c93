package daemon

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// observation returns the problems that deserve a message. One that another explains counts as unknown, so
// that it is not taken for resolved.
func (c *clusterState) observation(host string, now time.Time) notify.Observation {
	read, healer, members := c.storeWorks(), c.healingReport(), c.memberProblems(host, now)
	problems := slices.Concat(c.backupProblems(host, now), healer.problems(host, now), members.all)
	problems = slices.DeleteFunc(problems, func(p notify.Problem) bool {
		kind := health.Kind(p.Kind)
		return slices.Contains(members.explained, kind) ||
			members.apart && !p.Warning && !health.HasTrait(kind, health.TraitPerHost)
	})
	problems = c.applyIntent(problems, now)
	return notify.Observation{At: now, Problems: problems, Unknown: func(name string) bool {
		switch kind := health.Kind(name); {
		case slices.Contains(members.explained, kind):
			return true
		case health.HasTrait(kind, health.TraitOfStandby):
			return c.standby.current() == nil
		case kind.OfBackups():
			return !read
		case kind == health.NoAnswer:
			return !members.surveyed
		case kind == health.Divergence:
			return !members.answered || !members.compared
		}
		return !members.answered
	}}
}

// maxEvidence is the length beyond which a message leaves the evidence to `steward health`.
const maxEvidence = 160

const jobFailing = "job-failing"

func endsWithSnapshot(k health.Kind) bool { return k == health.BackupMissing || k == "record-gap" }

func (c *clusterState) backupProblems(host string, now time.Time) (all []notify.Problem) {
	c.mu.Lock()
	running, failure := c.jobs["snapshot"].progress(now)
	_, defragFailure := c.jobs["defrag"].progress(now)
	maxAge, isUnreachable, inPods := c.maxAge, c.storeErr != nil, c.place.Pods != nil
	c.mu.Unlock()
	read, found, h := c.storeWorks(), c.backupFindings(now), c.watched()
	if isUnreachable && maxAge > 0 { // no finding can tell the age of the backups, but their alert fires
		all = append(all, notify.Problem{
			Kind: string(health.BackupStale), Text: "the newest backup is old, since the store stays unreachable",
			Next: hint.F("{steward health}").String(), After: maxAge,
		})
	}
	if defragFailure != nil && read {
		all = append(all, notify.Problem{
			Kind: jobFailing, Subject: "defrag", Text: "defragmentation failed: " + defragFailure.Error(),
			Next: hint.F("{steward health}").String(), Warning: true,
		})
	}
	if failure != nil && read {
		next := hint.F("{journalctl -u stewardd}").String()
		if inPods {
			next = "read the log of stewardd's container"
		}
		all = append(all, notify.Problem{
			Kind: jobFailing, Subject: "snapshot", Text: "backup failed: " + failure.Error(),
			Next:    next,
			Warning: len(ofKind(found, health.BackupMissing)) == 0, // it is announced in place of that
		})
	}
	for _, f := range found {
		p := notify.Problem{
			Kind: string(f.Kind), Text: f.Text, Next: h.oneCommand(f),
			Warning: f.Severity < health.Critical && !health.HasTrait(f.Kind, health.TraitCriticalAlert),
		}
		if f.Evidence != "" && len(f.Evidence) <= maxEvidence {
			p.Text += ": " + f.Evidence
		}
		switch {
		case f.Severity == health.Info, f.Kind == jobFailing: // jobs have messages of their own
			continue
		case health.HasTrait(f.Kind, health.TraitPerHost):
			p.Subject = host
		case !read && f.Kind != "backup-store" && f.Kind != "record-lag": // the cause, and what it costs
			continue
		case endsWithSnapshot(f.Kind) && (running || failure != nil):
			continue // the snapshot that ends it is under way, or its failure is announced
		case f.Kind == health.BackupDamaged && p.Warning: // it must not hide new damage
			p.Subject = "older changes"
		case f.Kind == "backup-store" && !p.Warning: // an outage must not hide it
			p.Subject = "newest backup"
		case f.Kind == health.HistoryBreak && c.lastHeld().backup.Stray != "" && c.healingReport() != nil:
			p.After = patience // the cluster goes on, and that member's healer may not have begun yet
		}
		all = append(all, p)
	}
	return all
}

// progress reports whether the job runs, or has succeeded too recently for the last listing to show it. It
// also returns the error of its last attempt. j can be nil.
func (j *jobState) progress(now time.Time) (running bool, failure error) {
	if j == nil {
		return false, nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.running.IsZero() || now.Sub(j.lastSuccess) < 2*observeLimit, j.lastErr
}

const (
	memberDown = "member-down"
	// patience is longer than a reboot, a healing, or the wait for another master's mark.
	patience = 5 * time.Minute
)

// symptoms are the kinds that get no message beside another one.
var symptoms = map[health.Kind][]health.Kind{
	health.NoAnswer:   {health.QuorumLost, health.NoLeader, "read-fails", "record-lag", memberDown},
	health.QuorumLost: {health.NoLeader, "record-lag", memberDown},
}

// memberProblems are the problems that the last survey shows, and what it could not show.
type memberProblems struct {
	all                          []notify.Problem
	explained                    []health.Kind // the symptoms of all
	surveyed, answered, compared bool
	apart                        bool // this host reaches no member, although the cluster works
}

// memberProblems returns the critical findings about the members, and the voters that are down.
func (c *clusterState) memberProblems(host string, now time.Time) (m memberProblems) {
	h := c.watched()
	if h == nil { // without surveys, old findings end
		return memberProblems{surveyed: true, answered: true, compared: true}
	}
	recorder, served := c.servedElsewhere(host, now)
	h.mu.Lock()
	defer h.mu.Unlock()
	m.surveyed = h.view != nil
	m.answered = m.surveyed && len(h.view.Answering()) > 0
	m.compared = h.hashed != nil || len(h.members) == 1
	for _, f := range h.found {
		if f.Severity != health.Critical {
			continue
		}
		p := notify.Problem{
			Kind: string(f.Kind), Subject: f.Member, Text: f.Text, Next: h.oneCommand(f.Finding),
		}
		if f.Kind == health.NoAnswer { // a recovery stops the survivor before it has a plan
			p.Continues = string(health.QuorumLost)
		}
		switch {
		case f.Kind == health.NoAnswer && !served.IsZero() && (served.After(f.at) || h.answered.IsZero()):
			// The other masters report on the cluster, so this one must not keep any of its problems open.
			p.Subject, p.Warning = host, true
			p.Text = fmt.Sprintf("%s reaches no member, but the cluster works: %s records its changes. "+
				"If %[1]s was removed, stop its stewardd.", host, recorder)
			if !h.lastSurroundings().inPods {
				p.Next = hint.F("on %s: {steward doctor}", host).String()
			}
			m.apart, m.answered, m.compared = true, true, true
		case f.Kind == health.NoAnswer && h.lostEtcd() && len(h.members) > 1:
			p.After = patience
		case f.Member == f.MemberID && f.Member != "":
			p.Subject = cmp.Or(h.names[f.MemberID], f.Member)
		case f.Member == "" && health.HasTrait(f.Kind, health.TraitPerHost):
			p.Subject = host
		}
		m.all, m.explained = append(m.all, p), slices.Concat(m.explained, symptoms[f.Kind])
	}
	if m.apart {
		m.explained = nil
	}
	m.all = append(m.all, h.votersDown()...)
	return m
}

// servedElsewhere returns another host that has just recorded the cluster's changes, and a moment at which
// the cluster still served it. Both are zero if the store shows none.
func (c *clusterState) servedElsewhere(host string, now time.Time) (string, time.Time) {
	const (
		skew      = 5 * time.Second
		freshMark = 2 * time.Minute // two intervals of a recorder's marks
		freshRead = 6 * time.Minute // more than one interval of observe
	)
	c.mu.Lock()
	changes := c.changes
	c.mu.Unlock()
	if changes == nil {
		return "", time.Time{}
	}
	mark, read := changes.lastMark()
	if mark.Host == host || read.Sub(mark.Time).Abs() > freshMark || now.Sub(read) > freshRead {
		return "", time.Time{}
	}
	return mark.Host, mark.Time.Add(-skew)
}

// votersDown leaves out members that are only hidden from this host. The caller holds the mutex.
func (h *healthState) votersDown() (all []notify.Problem) {
	if h.view == nil {
		return nil
	}
	standings := h.view.Standings()
	agreed := h.view.Agreed()
	for _, m := range agreed.Members {
		if m.Learner || standings[m.ID] != probe.Down {
			continue
		}
		f := health.Finding{
			Kind: "unreachable", Severity: health.Warning, Next: hint.F("on its host: {steward doctor}"),
		}
		if h.lastSurroundings().inPods {
			f.Next = host.LogOfPod(agreed.NameOf(m.ID))
		}
		f.Next = h.lastSurroundings().recoverHelps.Or(f.Next)
		all = append(all, notify.Problem{
			Kind: memberDown, Subject: agreed.NameOf(m.ID), Text: "this voter is down: " + h.view.State().String(),
			Next: h.oneCommand(f), Warning: true, After: patience,
		})
	}
	return all
}
