package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

// A Part is an authenticated restore plan that this machine takes part in.
type Part struct {
	Plan   *plan.Plan
	State  *plan.State
	Runner *plan.Runner
}

// InProgress returns the ID of the restore that this machine has yet to bring to a goal: [plan.Done] or
// [plan.RolledBack].
func (n *Node) InProgress(ctx context.Context, goal plan.Phase) (string, error) {
	plans, err := n.openPlans(ctx)
	if err != nil {
		return "", err
	}
	none := func(what string) error {
		return fail.New(fail.Wanting, errors.New("no restore is in progress"+what),
			hint.F("type this on one master first: {steward restore plan}"))
	}
	current, err := plans.Current(ctx)
	switch st := current.Status; {
	case err != nil:
		return "", err
	case current.ID == "", st.Kind != cluster.Kind:
		return "", none("")
	case st.Phase == goal && cluster.HasOneTimeIdentity(filepath.Join(n.StateDir, "plans", current.ID)):
		// The command that ended it was killed before ForgetKeys.
	case st.Finished && (st.Phase != plan.Done || len(st.Behind()) == 0):
		return "", none(fmt.Sprintf(": the last one is %s since %s", st.Phase, term.Time(st.Changed)))
	}
	return current.ID, nil
}

// MemberHere returns the party of the member that this machine has.
func (n *Node) MemberHere(p *plan.Plan) (string, error) {
	b, err := cluster.BasisOf(p)
	if err != nil {
		return "", err
	}
	var own []string // as etcd has them: its names may not resolve now, or its addresses be translated
	if e, err := n.Machine().Etcd(n.EtcdName()); err == nil {
		own = e.URLs("initial-advertise-peer-urls")
	}
	for _, m := range b.Members {
		for _, u := range m.PeerURLs {
			if address.In(own, u) || address.CheckHere(u) == nil {
				return b.Party(m), nil
			}
		}
	}
	return "", fail.Refused(fmt.Errorf("no member of plan %s has an address of this machine", p.ID),
		hint.F("{steward plan show %s} lists the members; run it on their machines", p.ID))
}

// Actions returns the actions of a restore that is already open. The sources must trust the signers of its
// basis, and follow the links that come with its keys.
func (n *Node) Actions(ctx context.Context, b cluster.Basis, keys cluster.HandoverMachine,
) (plan.Actions, error) {
	n.EncryptAsBefore(b.Recipients)
	site, err := n.restoreSite(ctx)
	if err != nil {
		return nil, err
	}
	// A person has chosen the point, and no list that anybody could write may stop the plan halfway.
	if p := site.Repo.Trust(); p != nil {
		p.AllowUnsigned, p.IgnoreUnverified = cmp.Or(b.AllowUnsigned, p.AllowUnsigned), true
	}
	site.Keys, site.Identities = keys, n.sharedIdentities(keys)
	site.Inspect = n.readingAuthorities(nil, n.warnOfAuthorities)
	site.InstallKit = func(ctx context.Context, k cluster.Kit) error {
		return n.installOffered(ctx, keys.Plan, site, k, b.Map)
	}
	return site.Actions(), nil
}

// IsKitUnfinished reports whether the restore of this machine's node kit was interrupted.
func (n *Node) IsKitUnfinished() bool { return n.isKitUnfinished() }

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
