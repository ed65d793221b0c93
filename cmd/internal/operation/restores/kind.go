package restores

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// Kind executes restore plans.
type Kind struct {
	plans.Base
	Kit planner.KitOptions
	// Recovery is nil unless the restore is a step of one.
	Recovery *Recovery
	// Finished is set once this machine's part is done.
	Finished *Finished
	// at is the restore point, if this process has made the plan.
	at *point.Located
}

// A Recovery brings the other masters to a restore, has this one join the roster, and checks Kubernetes.
type Recovery struct {
	// Agreed is called on the first master, between the person's answer and the first change.
	Agreed func(context.Context) error
	// Opened is called on the first master, once the plan is open.
	Opened func(OpenPlan) error
	// KeepKeys gets the file keys of a restore without a store, with which the check reads its point.
	KeepKeys func(keys []byte) error
}

// An OpenPlan is a restore that waits for the other masters.
type OpenPlan struct {
	ID, Code string
	Others   []string
}

// Owns implements [plans.Kind].
func (*Kind) Owns(name string) bool { return name == cluster.Kind }

// Describe implements [plans.Kind].
func (*Kind) Describe(page *term.Page, p *plan.Plan) { planner.PrintOfferedKits(page, p) }

// Prepare implements [plans.Kind].
func (k *Kind) Prepare(ctx context.Context, j *plans.Joined) error {
	b, err := cluster.BasisOf(j.Plan)
	if err != nil {
		return err
	}
	j.Vouched = b.Signers
	keys := cluster.HandoverMachine{Runner: j.Runner, Plan: j.Plan}
	if j.Links, err = keys.Links(ctx); err != nil {
		return err
	}
	if err := session.InferEtcd(j.Session); err != nil { // for `steward plan run`
		return err
	}
	configureLocal(j.Session)
	j.Runner.Actions, err = nodeWithKit(j.Session, k.Kit).Actions(ctx, b, keys)
	return err
}

// Run implements [plans.Kind].
func (k *Kind) Run(ctx context.Context, j *plans.Joined, party string) error {
	if err := k.confirmPart(ctx, j, party); err != nil {
		return err
	}
	return k.runPart(ctx, j.Plans, j.Runner, j.Plan, party)
}

// confirmPart asks before this machine claims a party.
func (k *Kind) confirmPart(ctx context.Context, j *plans.Joined, party string) error {
	if j.Person.HasAgreed { // the person has seen the plan on the first master
		return nil
	}
	question := fmt.Sprintf("Restore this master (%s)?", party)
	b, err := cluster.BasisOf(j.Plan)
	if err != nil {
		return err
	}
	if !b.Clone && k.Recovery == nil {
		warnOutsider(ctx, j.Session)
	}
	if j.Page().Wide || len(j.Plan.Of(party)) == 0 || j.Store.Executes(j.State, party) {
		return j.ConfirmPart(ctx, party, question)
	}
	show := func(page *term.Page) { planner.SummarizePart(page, j.Plan, b, party) }
	if err := j.Preview(show); err != nil {
		return err
	}
	return j.ConfirmPlan(ctx, question)
}

// AfterRollback implements [plans.Kind].
func (*Kind) AfterRollback(ctx context.Context, j *plans.Joined, finished bool) error {
	return planner.ForgetKeys(ctx, j.Runner, j.Plan, finished)
}

// AfterClose implements [plans.Kind].
func (*Kind) AfterClose(ctx context.Context, all *plans.Plans, p *plan.Plan) error {
	all.Note("masters that it has stopped stay stopped; to start etcd and the control plane there by hand: docs/reference/hosts.md")
	r, err := all.Store.Runner(ctx, p, nil)
	if err != nil {
		return err
	}
	return planner.ForgetKeys(ctx, r, p, true)
}

// joinRestore joins the restore of an ID, or the one that is in progress. It also returns this
// master's party.
func (k *Kind) joinRestore(ctx context.Context, s *session.Session, id string, o plans.JoinOptions,
	d direction) (
	j *plans.Joined, party string, err error,
) {
	if err := FollowPlan(ctx, s, id); err != nil {
		return nil, "", err
	}
	n := NodeOf(s)
	if id == "" {
		if id, err = n.InProgress(ctx, d.goal); err != nil {
			return nil, "", err
		}
	}
	if j, err = plans.Join(ctx, s, id, o, k); err != nil {
		return nil, "", err
	}
	party, err = n.MemberHere(j.Plan)
	return j, party, err
}

// runPart runs a party of a restore.
func (k *Kind) runPart(ctx context.Context, all *plans.Plans, r *plan.Runner, p *plan.Plan, party string,
) error {
	s := all.Session
	typed := func(d direction, elsewhere bool) hint.Text {
		if elsewhere {
			return onAnyMaster(s, d.command)
		}
		return onThisMaster(s, d.command)
	}
	run := onAnyMaster(s, forward.command)
	invitation := run
	if k.Recovery != nil {
		invitation = onAnyMaster(s, hint.F("{steward recover}"))
	}
	r.Invitation = func(*plan.Plan, string) string { return invitation.String() }
	r.Without = func(party string) string { return hint.F("{%s --without %s}", run, party).String() }
	r.AwaitRepair = s.Manner.IsTogether
	all.Abridge(r, func(step plan.Step) { noteMilestone(s, p, step) })
	err := all.RunPart(ctx, r, p, party)
	if ctx.Err() != nil && k.Recovery == nil {
		s.Note("interrupted; resume: %s; bring the old state back: %s",
			onThisMaster(s, forward.command), onThisMaster(s, backward.command))
	}
	if err != nil {
		return adviseOffline(s, p.ID, forward, fail.Hint(err, redirect(fail.AdviceOf(err), p.ID, typed)))
	}
	state, err := r.State(ctx, p)
	if err != nil {
		return err
	}
	st, first := p.Status(state), party == p.Parties()[0]
	last := (first || slices.Contains(state.Late, party)) && st.Finished && len(st.Behind()) == 0
	if first {
		if err := k.keepFileKeys(ctx, s, r, p); err != nil {
			return err
		}
	}
	if err := planner.ForgetKeys(ctx, r, p, last); err != nil {
		return err
	}
	b, err := cluster.BasisOf(p)
	if err != nil {
		return err
	}
	rememberLeftOut(s, b)
	k.Finished = &Finished{Session: s, basis: b, status: st, at: k.at, isFirst: first, state: state}
	if step := state.Steps[cluster.StepName(cluster.Replace, 0, party)]; step != nil {
		k.Finished.fenced = step.Began
	}
	if first {
		s.Note("the cluster is restored")
	}
	return nil
}

// keepFileKeys is for the checks after a plan. Without a store, the person may have no identity for them.
func (k *Kind) keepFileKeys(ctx context.Context, s *session.Session, r *plan.Runner, p *plan.Plan) error {
	keys := NodeOf(s).KeepFileKeys(ctx, r, p)
	if len(keys) == 0 || !isLocal(s) || k.Recovery == nil {
		return nil
	}
	return k.Recovery.KeepKeys(keys)
}

// noteMilestone names the steps of the first master that a person waits for.
func noteMilestone(s *session.Session, p *plan.Plan, step plan.Step) {
	now := term.Time(time.Now())
	isStep := func(action string) bool { return step.Name == cluster.StepName(action, 0, p.Parties()[0]) }
	switch {
	case isStep(cluster.Rebuild):
		s.Note("building the new data on each master, beside the old")
	case isStep(cluster.Fence):
		s.Note("%s: stopping etcd and the control plane, where they still run", now)
	case isStep(cluster.Start):
		s.Note("starting etcd on the new data")
	case isStep(cluster.Backup):
		s.Note("%s: the outage has ended; taking a backup of the new cluster", now)
	}
}

// rememberLeftOut lets health keep asking the members that a finished restore has declared gone.
func rememberLeftOut(s *session.Session, b cluster.Basis) {
	own, err := s.Machine().Named(s.EtcdName())
	if err != nil {
		return
	}
	r := planner.LeftOutRecord{Etcd: own.Name, Restored: b.ClusterID}
	for _, m := range planner.LeftOut(b) {
		r.ClientURLs = append(r.ClientURLs, m.ClientURLs...)
	}
	err = planner.SaveLeftOut(s.StateDir(), r)
	if err != nil {
		s.Warn("steward health will not notice if members that were left out return: %v", err)
	}
}
