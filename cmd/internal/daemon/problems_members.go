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
			Kind: "unreachable", Severity: health.Warning, Next: hint.F("on its host: {steward doctor}").String(),
		}
		if h.lastSurroundings().inPods {
			f.Next = host.LogOfPod(agreed.NameOf(m.ID)).String()
		}
		all = append(all, notify.Problem{
			Kind: memberDown, Subject: agreed.NameOf(m.ID), Text: "this voter is down: " + h.view.State().String(),
			Next: h.oneCommand(f), Warning: true, After: patience,
		})
	}
	return all
}
