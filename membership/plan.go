package membership

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/quorum"
)

// Operator is the party of the machine on which the plan is made.
const Operator = "operator"

// The kinds of plans.
const (
	KindAdd     = "member-add"
	KindRemove  = "member-remove"
	KindReplace = "member-replace"
	KindPromote = "member-promote"
	KindUpdate  = "member-update"
)

// Origin is what plans are made from, by whom and why.
type Origin struct {
	View *probe.View
	// At is when the view was complete; zero: a silent member is watched from when the plan is executed.
	At    platform.Moment
	Host  string // the name of this machine
	Force string // the reason for which preconditions are overridden, or ""
	// LedSince is how long ago the leader changed; 0: unknown.
	LedSince time.Duration
	// Lookup resolves a host name; nil: URLs are compared as they are written.
	Lookup func(host string) ([]string, error)
	// Place completes the restore command in the hint of a refusal.
	Place Place
	// Like is what a new member has in common with the etcd of this machine; may be nil.
	Like *control.Template
	// Signs reports that this machine has the CA's key. A new member then gets its missing certificates.
	Signs bool

	cluster *Cluster // of the view, if it was read before
	terse   bool     // without hints, which themselves try plans
}

func (o Origin) read() (*Cluster, error) {
	if o.cluster != nil {
		return o.cluster, nil
	}
	return Read(o.View)
}

// find returns the cluster and the member that an ID, a name or a URL means.
func (o Origin) find(who string) (*Cluster, Member, error) {
	c, err := o.read()
	if err != nil {
		return nil, Member{}, err
	}
	m, err := c.Find(who)
	return c, m, err
}

// Healthy returns the cluster if it meets the preconditions of a change that needs every member, and the
// warnings for those that were overridden.
func (o Origin) Healthy() (*Cluster, []string, error) {
	c, err := o.read()
	if err != nil {
		return nil, nil, err
	}
	gates := c.gates(scope{promotes: true}, o.LedSince)
	for i := range gates {
		gates[i].Force = gates[i].Force && gates[i].Fix != FixSettleLearner
	}
	warnings, err := PassGates(gates, o.Force, func(g Gate) hint.Text { return o.hint(c, g) })
	return c, append(warnings, c.Gates(0).Unchecked(o.View)...), err
}

// The steps that several kinds of plans have.

func (d *draft) backup(after ...string) {
	d.step(plan.Step{Action: ActionBackup, Party: Operator, Text: "take a backup and verify it", After: after})
}

func (d *draft) verify(after ...string) {
	d.step(plan.Step{
		Action: ActionVerify, Party: Operator, Text: "compare the data of all members", After: after,
	})
}

// promote waits for a learner, which the simulation knows by an ID, and makes it a voter.
func (d *draft) promote(name string, id uint64, after ...string) {
	d.step(plan.Step{
		Action: ActionCatchUp, Party: Operator, Text: "wait until " + name + " has caught up", After: after,
	})
	d.step(plan.Step{
		Action: ActionPromote, Party: Operator, Text: "promote " + name + " to a voter", Final: true,
	}, quorum.Step{Kind: quorum.Promote, ID: id})
	d.verify()
}

// moveLeader is a step even if another member leads: that may change until then.
func (d *draft) moveLeader(from Spec) {
	d.step(plan.Step{
		Action: ActionMoveLeader, Party: Operator,
		Text: "move the leadership away from " + from.Short() + ", if it leads",
	})
}

// remove ends with the member gone from every member's list. before are the steps that it must wait for.
func (d *draft) remove(m Member, final bool) {
	text := "remove " + m.String()
	if !final {
		text += ", which no rollback undoes"
	}
	d.step(plan.Step{Action: ActionRemoveMember, Party: Operator, Text: text, Final: final},
		quorum.Step{Kind: quorum.Remove, ID: uint64(m.ID)})
	d.step(plan.Step{
		Action: ActionWaitGone, Party: Operator, Text: "wait until it is on no member's list",
	})
}

// retire is what remains to do on the machine of a removed member. It may be lost, so the steps are optional.
func (d *draft) retire(party string) {
	d.step(plan.Step{
		Action: ActionStopRemoved, Party: party, After: []string{ActionWaitGone}, Optional: true,
		Text: "stop and disable etcd",
	})
	d.step(plan.Step{Action: ActionSetAside, Party: party, Optional: true, Text: "rename its data"})
}

// draft is a plan in the making, and what its steps mean for the quorum.
type draft struct {
	origin  Origin
	cluster *Cluster
	plan    plan.Plan
	basis   Basis
	sim     []quorum.Step
	index   []int // sim[i] is part of plan.Steps[index[i]]
}

// draft begins a plan, unless a precondition of the change, or one of more, refuses it.
func (o Origin) draft(c *Cluster, kind, title string, s scope, more ...Gate) (*draft, error) {
	warnings, err := PassGates(append(c.gates(s, o.LedSince), more...), o.Force,
		func(g Gate) hint.Text { return o.hint(c, g) })
	if err != nil {
		return nil, err
	}
	warnings = append(warnings, c.Gates(s.leaves).Unchecked(o.View)...)
	return &draft{
		origin: o, cluster: c, basis: basisOf(c),
		plan: plan.Plan{
			Kind: kind, Title: title, Cluster: c.ID.String(), Warnings: warnings,
			Made: o.View.At.UTC().Truncate(time.Second), MadeBy: o.Host,
		},
	}, nil
}

// step appends a step. Its effect on the quorum is simulated by finish.
func (d *draft) step(s plan.Step, effect ...quorum.Step) {
	s.Name = s.Action
	for _, e := range effect {
		d.sim, d.index = append(d.sim, e), append(d.index, len(d.plan.Steps))
	}
	d.plan.Steps = append(d.plan.Steps, s)
}

// finish simulates the plan, and adds the state after each step and warnings.
func (d *draft) finish() (p plan.Plan, err error) {
	model := d.cluster.model
	after, err := quorum.Simulate(model, d.sim)
	if r, ok := errors.AsType[*quorum.Refusal](err); ok {
		rule := r.Rule
		switch {
		case r.Index >= 0:
			i := d.index[r.Index]
			rule = fmt.Sprintf("step %d (%s): %s", i+1, d.plan.Steps[i].Text, rule)
		case d.origin.View.SeesMinority():
			rule = "most voters cannot be seen from here, so it is unknown whether the change keeps the quorum"
		}
		return p, fail.Refused(errors.New("refused: "+rule), d.origin.instead(d.cluster, r.Safe))
	} else if err != nil {
		return p, err
	}
	before := model.State().Tolerates()
	lowest := before
	for i, a := range after {
		d.plan.Steps[d.index[i]].State = fmt.Sprintf("%s, %d may fail", a.State, a.State.Tolerates())
		lowest = min(lowest, a.State.Tolerates())
	}
	if n := len(after); n > 0 {
		last := after[n-1]
		if last.Warning != "" {
			d.plan.Warnings = append(d.plan.Warnings, "afterwards: "+last.Warning)
		}
		if lowest == 0 && before > 0 && last.State.Tolerates() > 0 {
			d.plan.Warnings = append(d.plan.Warnings, "during the change, the cluster tolerates no failure")
		}
	}
	if d.plan.Basis, err = json.Marshal(d.basis); err != nil {
		return p, err
	}
	return d.plan, nil
}

// The actions, in the order in which a replacement does them; then those of other changes.
const (
	ActionMoveLeader   = "move-leader"
	ActionStopReplaced = "stop-replaced"
	ActionCheckMachine = "check-machine"
	ActionBackup       = "backup"
	ActionConfirmDead  = "confirm-dead"
	ActionRemoveMember = "remove-member"
	ActionWaitGone     = "wait-gone"
	ActionAddMember    = "add-member"
	ActionConfigure    = "configure"
	ActionStart        = "start"
	ActionWaitStarted  = "wait-started" // from here on, the new member works
	ActionCatchUp      = "catch-up"
	ActionPromote      = "promote"
	ActionVerify       = "verify"
	ActionRepoint      = "repoint-kubernetes"
	ActionStopRemoved  = "stop-removed"
	ActionSetAside     = "set-aside"
	ActionUpdateMember = "update-member"
	ActionReaddress    = "readdress"
)

// The actions that come first if the operator's machine can sign a new member's certificates.
const (
	ActionRequestCertificates = "request-certificates"
	ActionSignCertificates    = "sign-certificates"
	ActionInstallCertificates = "install-certificates"
)
