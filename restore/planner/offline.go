package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

// offlineAge is how old a plan can be that --offline finds by itself. It may have been closed elsewhere.
const offlineAge = 24 * time.Hour

// Kept returns the plan that this machine has joined last, with the last state that it has seen, and
// without a store. It must be a restore in which this machine has something left to do. id may be "".
func (n *Node) Kept(id string) (p Part, party string, err error) {
	if p.Runner, err = planstore.Offline(n.StateDir, n.Note); err != nil {
		return p, "", err
	}
	none := fail.New(fail.Wanting, errors.New("no restore is in progress on this machine"),
		hint.F("when the store is back: %s", n.Hints.Status))
	if p.Plan, err = p.Runner.Local().Kept(); err != nil || p.Plan == nil || p.Plan.Kind != cluster.Kind {
		return p, "", cmp.Or(err, none)
	}
	if party, err = n.MemberHere(p.Plan); err != nil {
		return p, "", err
	}
	if p.State, err = p.Runner.Local().LastState(p.Plan); err != nil {
		return p, "", err
	}
	steps := p.Plan.Of(party)
	switch {
	case p.State.Phase == plan.Abandoned, p.hasMark(steps[0].Name, plan.Undone),
		p.hasMark(steps[len(steps)-1].Name, plan.DoneOK):
		err = none
	case id != "" && id != p.Plan.ID:
		err = n.Usage("--offline is only for the newest plan of this machine, %s", p.Plan.ID)
	case id == "" && time.Since(p.Plan.Made) > offlineAge:
		err = fail.Refused(fmt.Errorf("this machine's last restore is of %s", term.Time(p.Plan.Made)),
			"if it is still in progress, add its ID to the command: "+p.Plan.ID)
	}
	return p, party, err
}

func (p Part) hasMark(step string, mark plan.Mark) bool {
	return p.State.Steps[step] != nil && p.State.Steps[step].Mark == mark
}

// storeTimeout bounds the question whether the store answers after all.
const storeTimeout = 5 * time.Second

// StoredPhase returns the authenticated phase of a plan, if the store answers after all.
func (n *Node) StoredPhase(ctx context.Context, id string) (_ plan.Phase, known bool) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	plans, err := n.openPlans(ctx)
	if err != nil {
		return "", false
	}
	st, err := plans.Status(ctx, id)
	if err != nil {
		return "", false
	}
	return st.Phase, st.Authenticated
}

// OfflineActions is Actions without a store.
func (n *Node) OfflineActions() (plan.Actions, error) {
	site, err := n.offlineSite()
	if err != nil {
		return nil, err
	}
	return site.Actions(), nil
}

// WarnOfUnbuilt names the other masters that this one has not seen rebuild their data.
func (n *Node) WarnOfUnbuilt(p Part, own string) {
	for _, step := range p.Plan.Steps {
		if step.Action == cluster.Rebuild && step.Party != own && !p.hasMark(step.Name, plan.DoneOK) {
			term.Warn(n.Note, "%s may have no data yet: continue only if it has finished %s", step.Party, step.Name)
		}
	}
}
