package members

import (
	"context"
	"slices"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// An earlierChange is an unfinished change of members whose operator is this machine.
type earlierChange struct {
	*plans.Joined
	basis membership.Basis
}

// findEarlier returns nil if the newest plan is no such change.
func (m *Change) findEarlier(ctx context.Context) (*earlierChange, error) {
	if m.Store == nil {
		return nil, nil
	}
	current, _ := m.Store.Current(ctx) // the check for open plans explains an unreadable one
	st := current.Status
	if st == nil || !st.Authenticated || !(Kind{}).Owns(st.Kind) ||
		!current.Open && !hasCleanupOn(st, m.Store.Machine) {
		return nil, nil
	}
	for _, party := range st.Parties {
		if party.Party == membership.Operator && party.Machine != m.Store.Machine &&
			(party.Machine != plan.Machine{} || st.MadeBy != session.Hostname()) {
			return nil, nil
		}
	}
	j, err := plans.Join(ctx, m.Session, st.ID, plans.JoinOptions{})
	if err != nil {
		return nil, err
	}
	b, err := membership.BasisOf(*j.Plan)
	return &earlierChange{j, b}, err
}

// hasCleanupOn reports whether a plan is done, except for optional steps of a party on a machine.
func hasCleanupOn(st *plan.Status, m plan.Machine) bool {
	return st.Phase == plan.Done && slices.ContainsFunc(st.Parties, func(p plan.PartyStatus) bool {
		return p.Machine == m && p.Steps[len(p.Steps)-1].Mark != plan.DoneOK
	})
}

// isUntouched reports whether the plan has changed nothing anywhere, and its operator does not run.
func (e *earlierChange) isUntouched() bool {
	harmless := []string{
		membership.ActionCheckMachine, membership.ActionBackup, membership.ActionConfirmDead,
		// The next plan uses the certificates.
		membership.ActionRequestCertificates, membership.ActionSignCertificates,
		membership.ActionInstallCertificates,
	}
	for name, st := range e.State.Steps {
		if st.Mark != plan.Undone && !slices.Contains(harmless, name) {
			return false
		}
	}
	return !e.Runner.Local().Running(e.Plan, membership.Operator)
}

// isGivenUp reports whether nobody can still be counting on the plan.
func (e *earlierChange) isGivenUp() bool {
	return e.IsAlone() || e.State.Phase == plan.RollingBack || len(e.Plan.Status(e.State).Failed()) > 0
}

// isOutdated reports whether the members are known to have changed since the plan was made.
func (e *earlierChange) isOutdated(ctx context.Context, a probe.Access) bool {
	a.Endpoints = e.basis.Endpoints()
	v, err := probe.Look(ctx, a, probe.Options{})
	if err != nil {
		return false
	}
	c, err := membership.Read(v)
	return err == nil && e.basis.Outdated(c.ID, c.Specs()) != nil
}

// settleEarlier decides what becomes of an unfinished plan. The same request resumes it. One that is of no
// more use, and has nothing to undo, is superseded. Any other one is an error.
func (m *Change) settleEarlier(ctx context.Context, want request) (resumed *earlierChange, err error) {
	e, err := m.findEarlier(ctx)
	if err != nil {
		return nil, err
	}
	if e != nil {
		same := e.Plan.Kind == want.kind && want.matches(e.basis) && e.State.Phase != plan.RollingBack
		if e.isUntouched() && (!same && e.isGivenUp() || e.isOutdated(ctx, m.site.Access)) {
			m.Supersedes = e.Plan.ID
			return nil, nil
		}
		if same {
			return e, nil
		}
	}
	return nil, m.CheckNoneOpen(ctx) // before the gates, which that plan can have closed
}

// resume continues an earlier change. Its steps check the cluster again, as with `steward plan run`.
func (o *Options) resume(ctx context.Context, m *Change, e *earlierChange) error {
	p := e.Plan
	c, err := o.cast(m, p)
	if err != nil {
		return err
	}
	if m.Flags.DryRun {
		m.Note("plan %s is unfinished, and would be resumed", p.ID)
		if st := e.State.Steps[membership.ActionCheckMachine]; st == nil || st.Mark != plan.DoneOK {
			if err := c.CheckMachine(ctx); err != nil {
				return err
			}
		}
		return m.Answer(p, func(page *term.Page) { plans.PrintPlan(page, p, o.Kind) })
	}
	if !o.NoWait {
		err = membership.NewChangeLock(m.site.Access, p, c.Basis, m.Note).CheckLogin(ctx)
	}
	if err != nil {
		return err
	}
	m.Note("resuming plan %s: %s", p.ID, p.Title)
	if o.Force != "" {
		m.Note("--force does not change a plan that exists")
	}
	if err := e.ConfirmSteps(ctx, membership.Operator); err != nil {
		return err
	}
	c.Runner = e.Runner
	return o.carryOut(ctx, m, c)
}

// means reports whether an argument names a member of a plan, which may have been removed since.
func means(b membership.Basis, who string, id membership.ID) bool {
	var then membership.Cluster
	for _, spec := range b.Members {
		then.Members = append(then.Members, membership.Member{Spec: spec})
	}
	m, err := then.Find(who)
	return err == nil && m.ID == id
}
