package plans

import (
	"context"
	"slices"
	"strings"

	"etcd-steward/backup/planstore"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// Compare surveys the members with their hashes, before a plan is made. A dry run must not stall the writes
// of a large cluster, so it makes do with the hashes of the last compaction, unless the members may differ:
// then it takes new ones to tell which member is wrong.
func Compare(s *session.Session, withMetrics bool, survey func(probe.Options) (*probe.View, error),
) (*probe.View, error) {
	v, err := survey(probe.Options{Hash: true, Harmless: s.Flags.DryRun, Metrics: withMetrics})
	if err != nil || !v.Kept || !probe.SidesOf(v).MayDiffer() {
		return v, err
	}
	return survey(probe.Options{Hash: true, Metrics: withMetrics})
}

// Propose shows a new plan, asks, opens it, and calls proceed with its runner. With --dry-run, the plan is
// the answer instead. checked is the party whose machine the caller has checked; "" if none.
func (a *Plans) Propose(ctx context.Context, p *plan.Plan, k Kind, checked string,
	proceed func(*plan.Runner) error,
) error {
	if err := a.CheckNoneOpen(ctx); err != nil {
		return err
	}
	if len(p.Parties()) > 1 && !a.OneMachine {
		if err := a.Store.CheckLock(ctx); err != nil {
			return err
		}
	}
	show := func(page *term.Page) { printSteps(page, p, k, a.Brief) }
	if a.Flags.DryRun {
		a.noteSharing(p)
		defer NoteUnchecked(a.Session, p, checked)
		return a.Answer(p, show)
	}
	if a.Person.HasAgreed { // the steps are named as they are taken
		show = func(page *term.Page) {
			k.Describe(page, p)
			page.Warn(p.Warnings...)
		}
	}
	if err := a.Preview(show); err != nil {
		return err
	}
	a.noteSharing(p)
	if a.Supersedes != "" {
		a.Note("this closes the unfinished plan %s, which has changed nothing", a.Supersedes)
	}
	if err := a.Confirm(ctx, strings.ToUpper(p.Title[:1])+p.Title[1:]+"?"); err != nil {
		return err
	}
	r, err := a.Store.Runner(ctx, p, nil)
	if err != nil {
		return err
	}
	r.Hook = a.PlanHook
	if a.Supersedes != "" {
		if err := r.Close(ctx, a.Supersedes, "superseded by plan "+p.ID); err != nil {
			return err
		}
	}
	if err := planstore.Publish(ctx, r, p); err != nil {
		return err
	}
	return proceed(r)
}

// CheckNoneOpen refuses while a plan is unfinished that the next one does not supersede.
func (a *Plans) CheckNoneOpen(ctx context.Context) error {
	if a.Store == nil || a.Supersedes != "" {
		return nil
	}
	return a.Store.CheckNoneOpen(ctx)
}

// NoteUnchecked names the machines of a plan that its dry run has not looked at.
func NoteUnchecked(s *session.Session, p *plan.Plan, checked string) {
	others := slices.DeleteFunc(p.Parties(), func(party string) bool {
		return party == checked || party == membership.Operator
	})
	if len(others) > 0 {
		s.Note("not checked: the machine of %s, which is checked when its part begins", strings.Join(others, ", of "))
	}
}

// Invite prints lines that end with a command for other machines, and the code that these ask for.
func (a *Plans) Invite(r *plan.Runner, p *plan.Plan, lines ...hint.Text) error {
	if len(lines) == 0 {
		return nil
	}
	code, err := r.Code(p.ID)
	if err != nil {
		return err
	}
	more := a.StoreFlags()
	for _, line := range lines {
		a.Note("%s", line.Map(func(c hint.Command) hint.Command {
			return hint.Command{Words: slices.Concat(c.Words, more), Elsewhere: true}
		}))
	}
	a.Note("it asks for this code: %s", code.Reveal())
	return nil
}

// StoreFlags returns the flags with which a machine without a configuration finds the same repository.
func (a *Plans) StoreFlags() []string {
	flags := a.Config.Stores().Flags()
	if name := a.ClusterName(); name != "" {
		flags = append(flags, "--cluster", name)
	}
	return flags
}

type reachedAnswer struct {
	Reached bool   `json:"reached"`
	Reason  string `json:"reason"`
}

// AnswerReached ends a command with success because what it asks for is so already. A script can repeat it.
func AnswerReached(s *session.Session, reason string) error {
	return s.Answer(reachedAnswer{Reached: true, Reason: reason},
		func(page *term.Page) { page.Line("nothing to do: %s", reason) })
}

// LastDone returns the newest plan of a kind if it is done, and this machine took part; otherwise nil.
func (a *Plans) LastDone(ctx context.Context, kind string) *plan.Plan {
	all, _ := a.Store.List(ctx) // without them, the caller's refusal stands
	for _, p := range all {
		if !isOfKind(p.ID, kind) {
			continue
		}
		if st, err := a.Store.Status(ctx, p.ID); err == nil && st.Authenticated && st.Phase == plan.Done {
			return p.Plan
		}
		break
	}
	return nil
}
