package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/internal/hint"
)

func (r *run) perform(ctx context.Context, c recovery.Choice) error {
	step := local.Step{
		Order: c.Order, Agreed: !r.asksItself(c), Point: r.wishes.Point, Rewind: r.rewind,
		Kit: r.kitOptions(c), Leave: clientsTask(c),
	}
	on := r.named(c.On)
	r.mayBeStopped = r.mayBeStopped || c.Action == recovery.Stop
	switch {
	case c.Action == recovery.Finish:
		return r.finish(ctx, on)
	case c.Action.IsRestore():
		return r.restore(ctx, step, on)
	case c.Action == recovery.ApplyCard:
		return r.writeCard(ctx, on)
	case c.Action == recovery.RestoreKit:
		_, err := r.withKit(ctx, step, on[0])
		return err
	}
	return r.onAll(ctx, step, on)
}

func ignorePlan(restores.OpenPlan) {}

// onAll takes a step on several masters at once. A failure on one does not interrupt the others.
func (r *run) onAll(ctx context.Context, step local.Step, on []*master) error {
	outcomes, failures := make([]local.Outcome, len(on)), make([]error, len(on))
	var wg sync.WaitGroup
	for i, m := range on {
		wg.Go(func() { outcomes[i], failures[i] = m.Do(ctx, step, r.withPlanCode(m.lent), ignorePlan) })
	}
	wg.Wait()
	for _, out := range outcomes {
		r.report.leave(out.Left)
	}
	return errors.Join(failures...)
}

func (r *run) withPlanCode(s local.Secrets) local.Secrets {
	s.PlanCode, s.Recipients = r.secrets.planCode, publicKeys(r.secrets.identities)
	return s
}

// checkFirst finds what would make a restore fail after etcd was stopped for it: a wrong secret, and a node
// kit or a program that an empty machine lacks. The plan checks the rest before it stops anything.
func (r *run) checkFirst(ctx context.Context, c recovery.Choice) error {
	if c.Action != recovery.Stop && c.Action != recovery.Survive {
		return nil
	}
	first := r.named(c.On)[0]
	secrets, err := r.readingSecrets(ctx, first)
	if err == nil {
		err = checkIdentities(first.facts.Store, r.wishes.Use, secrets.Identities)
	}
	step := task(local.CheckKit)
	step.Kit.CAKeys = r.options.caKeys
	for _, m := range r.masters {
		takesPart := m.facts.Blank && m.facts.HasKit && !slices.Contains(r.wishes.Gone, m.facts.Self.Label())
		if err == nil && takesPart && !r.hasCheckedKits {
			_, err = r.withKit(ctx, step, m)
		}
	}
	r.hasCheckedKits = true
	return err
}

// withKit has the master that holds the secrets open the kit for any other.
func (r *run) withKit(ctx context.Context, step local.Step, m *master) (local.Outcome, error) {
	holder := cmp.Or(r.secrets.holder, m)
	if len(step.Kit.Map) > 0 { // the search for the member's kit opens several
		holder = m
	}
	secrets, err := r.readingSecrets(ctx, holder)
	if err != nil {
		return local.Outcome{}, err
	}
	if holder != m {
		lending := task(local.LendKit)
		lending.KitOf = m.facts.KitName
		out, err := holder.Do(ctx, lending, secrets, ignorePlan)
		if err != nil {
			return out, err
		}
		secrets = m.lent
		secrets.Loan = out.Loan
	}
	return m.Do(ctx, step, secrets, ignorePlan)
}

// joinLate takes part in a restore whose keys were shared before this master came.
func (r *run) joinLate(ctx context.Context, step local.Step, m *master) error {
	secrets, err := r.readingSecrets(ctx, m)
	if err != nil {
		return err
	}
	asking := task(local.PrintCode)
	asking.Plan = step.Plan
	for _, other := range r.masters {
		if other != m && r.secrets.planCode == "" {
			out, _ := other.Do(ctx, asking, other.lent, ignorePlan) // then the step asks the person
			r.secrets.planCode = out.PlanCode
		}
	}
	_, err = m.Do(ctx, step, r.withPlanCode(secrets), ignorePlan)
	return err
}

// restore has a plan made or resumed on the first master, and joined on all others that it names.
func (r *run) restore(ctx context.Context, step local.Step, on []*master) (err error) {
	first := on[0]
	switch {
	case step.Action != recovery.Continue:
		var reading local.Secrets
		reading, err = r.readingSecrets(ctx, first)
		if err == nil {
			err = r.lead(ctx, step, first, reading)
		}
	case first.facts.Plan.Leads:
		var recording local.Secrets
		recording, err = r.recordingKeys(ctx, first)
		if err == nil {
			err = r.lead(ctx, step, first, recording)
		}
	case first.facts.Plan.Late:
		err = r.joinLate(ctx, step, first)
	default:
		err = r.onAll(ctx, step, on)
	}
	if err == nil {
		r.mayBeStopped = false
		r.wishes.Restored = true
		r.wishes.Point, r.wishes.Use = "", ""
		r.wishes.Insists = false
	}
	return err
}

// lead runs the first master's part. The parts wait for each other, so a failure interrupts all.
func (r *run) lead(ctx context.Context, step local.Step, first *master, secrets local.Secrets) error {
	g, ctx := errgroup.WithContext(ctx)
	var once sync.Once
	invite := func(p restores.OpenPlan) {
		r.mayBeStopped = true
		r.invite(p, first)
		for _, m := range r.masters {
			if m != first {
				g.Go(func() error { return r.follow(ctx, step, m, p) })
			}
		}
	}
	g.Go(func() error {
		_, err := first.Do(ctx, step, secrets, func(p restores.OpenPlan) { once.Do(func() { invite(p) }) })
		return err
	})
	return g.Wait()
}

// follow joins a plan on a master, if that has a part in it.
func (r *run) follow(ctx context.Context, leading local.Step, m *master, p restores.OpenPlan) error {
	err := m.look(ctx)
	if err != nil || m.facts.Plan == nil || !m.facts.Plan.Mine {
		return err
	}
	step := local.Step{Agreed: true, Kit: leading.Kit}
	step.Action, step.Plan = recovery.Continue, p.ID
	secrets := m.lent
	secrets.PlanCode = p.Code
	_, err = m.Do(ctx, step, secrets, ignorePlan)
	return err
}

// invite asks the person to fetch the masters that this run does not reach.
func (r *run) invite(p restores.OpenPlan, first *master) {
	if len(p.Others) < len(r.masters) && r.wishes.Mapped {
		return
	}
	away := slices.DeleteFunc(slices.Clone(p.Others), func(party string) bool {
		isIt := func(m *master) bool { return m != first && m.facts.Self.Name == party }
		return slices.ContainsFunc(r.masters, isIt) || slices.Contains(r.wishes.Gone, party)
	})
	if len(away) == 0 {
		return
	}
	r.Note("leave this running, and type on each of the other masters (%s): %s", strings.Join(away, ", "),
		hint.F("{steward recover %s}", r.StoreArgs()).Elsewhere())
	r.Note("on an empty machine, add --card-file FILE with the recovery card")
	r.Note("it asks for this code: %s", p.Code)
	r.Note("to do without one, interrupt this, and type it again with --gone NAME")
}
