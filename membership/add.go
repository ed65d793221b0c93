package membership

import (
	"fmt"
	"math"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/quorum"
)

// NewID is the ID in a simulation of a member that has none yet. Real ones are hashes.
const NewID = math.MaxUint64

// Add plans a new member. Its machine is checked before anything is changed.
func (o Origin) Add(n Newcomer) (p plan.Plan, err error) {
	c, err := o.read()
	if err != nil {
		return p, err
	}
	id := uint64(NewID)
	if l, ok := c.orphan(n); ok {
		id, err = uint64(l.ID), o.checkName(c, n.Name, 0)
	} else {
		err = o.checkNewcomer(c, n, 0)
	}
	if err != nil {
		return p, err
	}
	d, err := o.draft(c, KindAdd, fmt.Sprintf("add member %s at %s", n.Name, n.PeerURL),
		scope{learner: n.PeerURL, promotes: true})
	if err != nil {
		return p, err
	}
	d.certify(n)
	d.check(n)
	d.join(n, id)
	return d.finish()
}

// orphan returns the learner of an interrupted addition of the same member. It never started.
func (c *Cluster) orphan(n Newcomer) (Member, bool) {
	for _, m := range c.Members {
		if m.Learner && m.Name == "" && !n.Voter && address.In(m.PeerURLs, n.PeerURL) {
			return m, true
		}
	}
	return Member{}, false
}

// certify precedes every step for which the new machine must reach the cluster.
func (d *draft) certify(n Newcomer) {
	if !d.origin.Signs {
		return
	}
	d.step(plan.Step{Action: ActionRequestCertificates, Party: n.Name, Text: "request missing certificates"})
	d.step(plan.Step{
		Action: ActionSignCertificates, Party: Operator, Text: "sign the requests, if any",
		After: []string{ActionRequestCertificates},
	})
	d.step(plan.Step{
		Action: ActionInstallCertificates, Party: n.Name, Text: "install the signed certificates, if any",
		After: []string{ActionSignCertificates},
	})
}

// check precedes all changes of the cluster.
func (d *draft) check(n Newcomer) {
	d.step(plan.Step{
		Action: ActionCheckMachine, Party: n.Name,
		Text: "check this machine: data, ports, certificates, clock, disk",
	})
	d.backup(ActionCheckMachine)
}

// join adds the new member to the cluster, as an addition and a replacement do. id is its ID in the
// simulation.
func (d *draft) join(n Newcomer, id uint64) {
	like := d.origin.Like
	d.basis.Adds, d.basis.Like = &n, like
	kind, as := quorum.AddLearner, "a learner, which has no vote yet"
	if n.Voter {
		kind, as = quorum.AddVoter, "a voter"
	}
	add := plan.Step{Action: ActionAddMember, Party: Operator, Text: fmt.Sprintf("add %s as %s", n.Name, as)}
	if id == NewID {
		d.step(add, quorum.Step{Kind: kind, ID: id})
	} else {
		d.step(add) // it was added before
	}
	d.step(plan.Step{
		Action: ActionConfigure, Party: n.Name, Text: "write etcd's configuration" + alike(like),
		After: []string{ActionAddMember},
	})
	d.step(plan.Step{Action: ActionStart, Party: n.Name, Text: "start etcd"})
	d.step(plan.Step{
		Action: ActionWaitStarted, Party: n.Name,
		Text: "wait until etcd has started and answers",
	},
		quorum.Step{Kind: quorum.Start, ID: id, Name: n.Name})
	if n.Voter {
		d.verify(ActionWaitStarted)
	} else {
		d.promote(n.Name, id, ActionWaitStarted)
	}
}

// alike returns what a machine without configuration gets: people see it on both machines before they agree.
func alike(t *control.Template) string {
	switch {
	case t == nil:
		return ""
	case t.Kind == host.StaticPod && t.Image != "":
		return fmt.Sprintf("; if it has none, like that of %s (static pod of %s)", t.Host, t.Image)
	}
	return fmt.Sprintf("; if it has none, like that of %s (%s)", t.Host, t.Kind)
}
