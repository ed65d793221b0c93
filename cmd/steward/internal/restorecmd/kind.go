package restorecmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/cmd/steward/internal/membercmd"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// Kind returns what `steward plan` needs to know about restores.
func Kind() plancmd.Kind { return newKind() }

// kind executes restore plans. Only the commands of this package have flags for its options.
type kind struct {
	plancmd.Base
	kit       planner.KitOptions
	reconcile reconcileOptions
	// at is the restore point, if this process has made the plan.
	at *point.Located
}

func newKind() *kind {
	return &kind{reconcile: reconcileOptions{ReconcileOptions: kubecmd.NewReconcileOptions()}}
}

func (*kind) Owns(name string) bool { return name == cluster.Kind }

func (*kind) Describe(page *term.Page, p *plan.Plan) { planner.PrintOfferedKits(page, p) }

func (k *kind) Prepare(ctx context.Context, j *plancmd.Joined) error {
	b, err := cluster.BasisOf(j.Plan)
	if err != nil {
		return err
	}
	j.Vouched = b.Signers
	keys := cluster.HandoverMachine{Runner: j.Runner, Plan: j.Plan}
	if j.Links, err = keys.Links(ctx); err != nil {
		return err
	}
	if err := command.InferEtcd(j.Session); err != nil { // for `steward plan run`
		return err
	}
	configureLocal(j.Session)
	j.Runner.Actions, err = nodeWithKit(j.Session, k.kit).Actions(ctx, b, keys)
	return err
}

func (k *kind) Run(ctx context.Context, j *plancmd.Joined, party string) error {
	if err := confirmPart(ctx, j, party); err != nil {
		return err
	}
	return k.runPart(ctx, j.Plans, j.Runner, j.Plan, party)
}

// confirmPart asks before this machine claims a party.
func confirmPart(ctx context.Context, j *plancmd.Joined, party string) error {
	if j.Parent != nil && j.Parent.Agreed { // the person has seen the plan on the first master
		return nil
	}
	question := fmt.Sprintf("Restore this master (%s)?", party)
	b, err := cluster.BasisOf(j.Plan)
	if err != nil {
		return err
	}
	if !b.Clone && j.Parent == nil { // steward recover has this machine join the roster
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

func (*kind) AfterRollback(ctx context.Context, j *plancmd.Joined, finished bool) error {
	return planner.ForgetKeys(ctx, j.Runner, j.Plan, finished)
}

func (*kind) AfterClose(ctx context.Context, all *plancmd.Plans, p *plan.Plan) error {
	all.Note("masters that it has stopped stay stopped; to start etcd and the control plane there by hand: docs/reference/hosts.md")
	r, err := all.Store.Runner(ctx, p, nil)
	if err != nil {
		return err
	}
	return planner.ForgetKeys(ctx, r, p, true)
}

// joinRestore joins the restore that the argument names, or the one that is in progress. It also returns this
// master's party.
func (k *kind) joinRestore(ctx context.Context, s *command.Session, o plancmd.JoinOptions, d direction) (
	j *plancmd.Joined, party string, err error,
) {
	if err := followPlan(ctx, s); err != nil {
		return nil, "", err
	}
	n, id := nodeOf(s), s.Arg(0)
	if id == "" {
		if id, err = n.InProgress(ctx, d.goal); err != nil {
			return nil, "", err
		}
	}
	if j, err = plancmd.Join(ctx, s, id, o, k); err != nil {
		return nil, "", err
	}
	party, err = n.MemberHere(j.Plan)
	return j, party, err
}

// runPart runs a party of a restore. The first one's machine then concludes it.
func (k *kind) runPart(ctx context.Context, all *plancmd.Plans, r *plan.Runner, p *plan.Plan, party string,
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
	if s.Parent != nil {
		invitation = onAnyMaster(s, hint.F("{steward recover}"))
	}
	r.Invitation = func(*plan.Plan, string) string { return invitation.String() }
	r.Without = func(party string) string { return hint.F("{%s --without %s}", run, party).String() }
	r.AwaitRepair = s.Parent != nil && s.Parent.ResumesOthers
	all.Abridge(r, func(step plan.Step) { noteMilestone(s, p, step) })
	err := all.RunPart(ctx, r, p, party)
	if ctx.Err() != nil && s.Parent == nil {
		s.Note("interrupted; resume: %s; bring the old state back: %s",
			onThisMaster(s, forward.command), onThisMaster(s, backward.command))
	}
	if err != nil {
		return adviseOffline(s, forward, fail.Hint(err, redirect(fail.AdviceOf(err), p.ID, typed)))
	}
	state, err := r.State(ctx, p)
	if err != nil {
		return err
	}
	st, first := p.Status(state), party == p.Parties()[0]
	last := (first || slices.Contains(state.Late, party)) && st.Finished && len(st.Behind()) == 0
	if first {
		if err := keepFileKeys(ctx, s, r, p); err != nil {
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
	if !first {
		if !b.Clone && s.Parent == nil {
			membercmd.NoteDaemonTask(ctx, s, true)
			noteAcceptance(ctx, s) // its record may have been the first, which stays
		}
		return nil
	}
	s.Note("the cluster is restored")
	f := finishedRestore{Session: s, options: &k.reconcile, basis: b, at: k.at, behind: len(st.Behind())}
	if step := state.Steps[cluster.StepName(cluster.Replace, 0, party)]; step != nil {
		f.fenced = step.Began
	}
	return f.conclude(ctx, st)
}

// keepFileKeys is for the checks after a plan. Without a store, the person may have no identity for them.
func keepFileKeys(ctx context.Context, s *command.Session, r *plan.Runner, p *plan.Plan) error {
	keys := nodeOf(s).KeepFileKeys(ctx, r, p)
	if len(keys) == 0 || !isLocal(s) || s.Parent == nil || s.Parent.KeepKeys == nil {
		return nil
	}
	return s.Parent.KeepKeys(keys)
}

// noteMilestone names the steps of the first master that a person waits for.
func noteMilestone(s *command.Session, p *plan.Plan, step plan.Step) {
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
func rememberLeftOut(s *command.Session, b cluster.Basis) {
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
