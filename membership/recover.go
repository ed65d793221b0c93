package membership

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// Place is what a restore command on this machine needs. Empty fields have the usual values.
type Place struct {
	Name, PeerURL string // of the member on this machine
	DataDir       string
	// Flags are flags of `steward restore data-dir` that this machine's configuration lacks, such as
	// --identity.
	Flags string
	// Pods is nil unless the members run in pods, where steward has no master's files and units.
	Pods *host.Pods `json:"-"`
}

func (a *Advice) isForPods() bool { return a.origin.Place.Pods != nil }

// Recover returns what brings back a cluster without a quorum: starting the members that it lacks, or else
// restoring what is left as a cluster of one.
func (a *Advice) Recover() string { return a.recovery().String() }

func (a *Advice) recovery() hint.Text {
	switch v := a.origin.View; {
	case v != nil && v.Agreed().Quorum:
		return reachAll
	case a.isForPods():
		return hint.F("bring the quorum back first: {steward health}")
	case a.cluster == nil && v != nil && len(v.Answering()) > 0 && v.Agreed().Members == nil:
		return hint.F("start etcd on the other members; if that is impossible, on the machine of %s, once etcd is stopped there: %s",
			v.Answering()[0].Endpoint, hint.F("{steward restore survivor}").Elsewhere())
	case a.cluster == nil:
		return a.restore(nil)
	}
	var silent []Member
	var survivor, learner *Member
	for i, m := range a.cluster.Members {
		switch {
		case m.Learner && m.Answer != nil:
			learner = &a.cluster.Members[i]
		case m.Learner:
		case m.Answer == nil:
			silent = append(silent, m)
		case survivor == nil || m.Answer.Applied > survivor.Answer.Applied:
			survivor = &a.cluster.Members[i]
		}
	}
	if len(silent) == 0 {
		return hint.Text{}
	}
	if survivor == nil {
		survivor = learner
	}
	s := a.cluster.model.State()
	lacks := max(s.Quorum-(s.Voters-len(silent)), 1)
	return hint.F("start etcd %s; if that is impossible: %s", a.cluster.whereToStart(silent, lacks),
		a.restore(survivor))
}

// whereToStart names the silent members, and how many of them must be started.
func (c *Cluster) whereToStart(silent []Member, lacks int) string {
	var where []string
	for _, m := range silent {
		if m.Name != "" {
			where = append(where, c.argument(m))
			continue
		}
		where = append(where, fmt.Sprintf("the machine of %s, where it has never run (%s)",
			cmp.Or(m.PeerURLs...), c.firstStart()))
	}
	if len(where) == lacks {
		return "on " + strings.Join(where, " and on ")
	}
	return fmt.Sprintf("on %d of these: %s", lacks, strings.Join(where, ", "))
}

// firstStart returns the flags with which etcd starts as a member that was added and has never run.
func (c *Cluster) firstStart() string {
	var initial []string
	for _, m := range c.Members {
		initial = append(initial, cmp.Or(m.Name, c.freeName())+"="+cmp.Or(m.PeerURLs...))
	}
	slices.Sort(initial)
	return fmt.Sprintf("--name=%s --initial-cluster-state=existing --initial-cluster=%s", c.freeName(),
		term.ShellWord(strings.Join(initial, ",")))
}

// restore returns how the cluster comes back from the data of the survivor, or from a backup if there is
// none. Where the machines do not say what their etcds are, it comes back as a cluster of one, which grows.
func (a *Advice) restore(survivor *Member) hint.Text {
	if survivor != nil {
		return hint.F("on the machine of %s, once etcd is stopped there: {steward restore survivor}",
			a.cluster.argument(*survivor)).Elsewhere()
	}
	p := a.origin.Place
	if p.Name != "" { // this machine's etcd is defined, and so it is on the others
		return hint.F("on one of the masters: {steward restore plan}")
	}
	dir, peer := cmp.Or(p.DataDir, "/var/lib/etcd"), cmp.Or(p.PeerURL, "https://ADDRESS:2380")
	byHand := hint.F("{steward restore data-dir --data-dir %s --name NAME --initial-cluster NAME=%s --initial-advertise-peer-urls %s}",
		dir, peer, peer)
	return hint.F("on an empty master, after pasting its recovery card: {steward restore plan}; if you start etcd yourself, on the machine of NAME, once etcd is stopped everywhere and %s renamed: %s",
		term.ShellWord(dir), hint.Join(" ", byHand, hint.Plain(p.Flags))).Elsewhere()
}
