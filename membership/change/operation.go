package change

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

// withdrawTimeout bounds what is done after an interrupt.
const withdrawTimeout = 30 * time.Second

// Operation is an open plan on the machine of the operator.
type Operation struct {
	Plan   *plan.Plan
	Basis  membership.Basis
	Runner *plan.Runner
	Site   *Site
	Say    func(format string, a ...any)
	// Joins means that this machine is the new member's.
	Joins bool
}

// Here returns the party that this machine executes beside the operator's: that of a member which is added,
// removed or updated here. "" if there is none.
func (op *Operation) Here() string {
	if op.Joins {
		return op.Basis.Adds.Name
	}
	id := op.Basis.Removes
	if op.Basis.Updates != nil {
		id = op.Basis.Updates.ID
	}
	for _, s := range op.Basis.Members {
		if op.Basis.Adds == nil && s.ID == id && op.Site.Host.Is(s) {
			return membership.PartyOf(s)
		}
	}
	return ""
}

// CheckMachine makes the first check of a new member's machine, if that is this one. It changes nothing.
func (op *Operation) CheckMachine(ctx context.Context) error {
	if !op.Joins {
		return nil
	}
	t := &plan.Task{Plan: op.Plan}
	t.SayTo(func(line string) { op.Say("%s", line) })
	return op.Site.doHere(host.Add, func(l *local, ctx context.Context) error {
		l.isDryRun = true
		return l.checkMachine(ctx)
	})(ctx, t)
}

// Invitations returns the commands that other machines must execute, each with the name of its machine.
func (op *Operation) Invitations() []hint.Text {
	var all []hint.Text
	for _, party := range op.Plan.Parties() {
		run := hint.F("{steward plan run %s --party %s}", op.Plan.ID, party)
		switch adds := op.Basis.Adds; {
		case party == membership.Operator, party == op.Here():
		case adds == nil:
			all = append(all, hint.F("on the machine of %s: %s", party, run))
		case party == adds.Name:
			all = slices.Insert(all, 0,
				hint.F("on the new machine (%s): {steward member join %s}", party, op.Plan.ID))
		default:
			all = append(all, hint.F("on the old machine, if it ever starts again: %s", run))
		}
	}
	return all
}

// Run executes the operator's party, and this machine's other one beside it. An addition that is interrupted
// before the new member has started is rolled back, unless this machine is the new one: then it can resume.
func (op *Operation) Run(ctx context.Context) error {
	parties := []string{membership.Operator}
	if party := op.Here(); party != "" {
		parties = append(parties, party)
	}
	err := op.Runner.RunTogether(ctx, op.Plan, parties...)
	if err != nil && ctx.Err() != nil && op.Basis.Adds != nil && !op.Joins {
		return op.withdraw(context.WithoutCancel(ctx), err)
	}
	return err
}

// withdraw rolls an interrupted addition back, unless the new member has started or an old one is removed.
func (op *Operation) withdraw(ctx context.Context, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, withdrawTimeout)
	defer cancel()
	back := hint.F("{steward plan rollback %s --party %s}", op.Plan.ID, membership.Operator)
	next := hint.F("resume with: {steward plan run %s --party %s}; or undo it with: %s", op.Plan.ID,
		membership.Operator, back)
	st, err := op.Runner.State(ctx, op.Plan)
	if err != nil {
		op.Say("cannot read the plan (%v); %s", err, next)
		return cause
	}
	if s := st.Steps[membership.ActionWaitStarted]; s != nil && s.Mark == plan.DoneOK {
		op.Say("the new member has started and stays; %s", next)
		return cause
	}
	if st.Steps[membership.ActionRemoveMember] != nil {
		op.Say("a rollback would not bring the old member back; %s", next)
		return cause
	}
	op.Say("interrupted before the new member started: rolling back")
	half, stop := context.WithTimeout(ctx, withdrawTimeout/2)
	_, err = op.Runner.Rollback(half, op.Plan, membership.Operator)
	stop()
	if err == nil {
		op.Say("rolled back: the cluster is unchanged")
		return cause
	}
	// The new machine must undo its own part, and may be gone. The learner must not stay for that.
	if e := op.Site.Evict(ctx, op.Plan, op.Say); e != nil {
		op.Say("the learner may still be a member (%v); try again: %s", e, back)
		return errors.Join(cause, e)
	}
	op.Say("removed the learner; to undo the rest, on the new machine and here: %s",
		hint.F("{steward plan rollback %s}", op.Plan.ID))
	op.Say("if the new machine is permanently lost: %s",
		hint.F("{%s --without %s --force REASON}", back, op.Basis.Adds.Name))
	return cause
}

// RollsBack reports whether a plan is being rolled back while this machine executes one of its parties.
func RollsBack(ctx context.Context, r *plan.Runner, p *plan.Plan, party string) bool {
	ctx, cancel := context.WithTimeout(ctx, withdrawTimeout)
	defer cancel()
	st, err := r.State(ctx, p)
	if err != nil || st.Phase != plan.RollingBack {
		return false
	}
	have := st.Parties[party]
	return have != nil && have.Machine == r.Machine
}
