package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/internal/plan"
)

const (
	lockTTL = 90 * time.Second
	// plansMax is how long both plans may take to finish once faults end.
	plansMax = time.Hour
)

// runPlans lets two plans compete for the cluster, in a storm and then until both are finished.
func (w *world) runPlans(ctx context.Context) {
	w.pause(ctx, "world", 0, 0)
	for _, kind := range []string{"first", "second"} {
		w.plans.all = append(w.plans.all, w.drawPlan(kind))
	}
	endStorm := w.storm(ctx)
	operators, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, p := range w.plans.all {
		wg.Go(func() { w.conductPlan(operators, p) })
	}
	w.pause(ctx, "world", time.Minute, 5*time.Minute)
	endStorm()
	for calm := time.Now(); !w.plans.finished() && time.Since(calm) < plansMax; {
		w.pause(ctx, "world", 10*time.Second, 20*time.Second)
	}
	stop()
	wg.Wait()
	w.plans.checkEnd()
}

// drawPlan returns a plan whose steps each wait for a random earlier one.
func (w *world) drawPlan(kind string) *modelPlan {
	var steps []plan.Step
	for i := range 2 + w.random.IntN(3) {
		s := plan.Step{
			Name: fmt.Sprintf("step%d", i), Party: oneOf(w.scheduler, "a", "b", "c"), Action: "work",
			Final: w.chance(0.1),
		}
		if i > 0 {
			s.After = []string{steps[w.random.IntN(i)].Name}
		}
		steps = append(steps, s)
	}
	maker := oneOf(w.scheduler, w.hosts...)
	return &modelPlan{
		maker: maker,
		Plan: must(plan.New(plan.Plan{
			Kind: kind, Cluster: fmt.Sprintf("%x", clusterID), Made: maker.now(), Steps: steps,
		})),
		doubt: oneOf(w.scheduler, 0, 0.2, 0.5), state: plan.State{Phase: plan.Open},
		effects: map[string]effect{}, working: map[string]*process{},
	}
}

// An operator types the commands of a plan on one machine.
type operator struct {
	w    *world
	plan *modelPlan
	host *host
	name string // of the machine
	// replacement is set if the machine replaces a lost one.
	replacement bool
}

// conductPlan opens a plan, and then has an operator execute each party. Some parties get a rival.
func (w *world) conductPlan(ctx context.Context, p *modelPlan) {
	var code plan.Code
	opener := &operator{w: w, plan: p, host: p.maker, name: p.Kind + "-opener"}
	for opened := false; !opened; {
		if !w.pause(ctx, opener.name, 0, 30*time.Second) {
			return
		}
		opener.runCommand(ctx, "open plan", func(ctx context.Context, r *plan.Runner) (err error) {
			if err = r.Open(ctx, p.Plan); err == nil {
				code, opened = must(r.Code(p.ID)), true
			}
			return err
		})
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, party := range p.Parties() {
		if !w.pause(ctx, opener.name, 0, 0) {
			return
		}
		for i := range oneOf(w.scheduler, 1, 1, 2) {
			o := &operator{
				w: w, plan: p, host: oneOf(w.scheduler, w.hosts...),
				name: fmt.Sprintf("%s-%s%d", p.Kind, party, i),
			}
			wg.Go(func() { o.executeParty(ctx, party, code) })
		}
	}
}

// executeParty repeats run or rollback until the plan is finished. It makes a last attempt after that.
func (o *operator) executeParty(ctx context.Context, party string, code plan.Code) {
	w, p := o.w, o.plan
	for last := false; !last && w.pause(ctx, o.name, 0, 30*time.Second); {
		last = p.state.Phase.Finished()
		rollback, lost := w.chance(p.doubt), w.chance(0.3)
		if p.state.Phase == plan.RollingBack {
			rollback = w.chance(0.8)
		}
		command := map[bool]string{false: "run plan", true: "roll plan back"}[rollback]
		killed := o.runCommand(ctx, command, func(ctx context.Context, r *plan.Runner) error {
			if _, err := r.Code(p.ID); err != nil {
				if err := r.Accept(ctx, p.Plan, code); err != nil {
					return err
				}
			}
			if rollback {
				return o.rollBack(ctx, r, party)
			}
			return r.Run(ctx, p.Plan, party)
		})
		if killed && lost {
			o.name, o.replacement = o.name+"x", true
			w.event(o.name, "machine replaced")
		}
	}
}

// rollBack ends as `steward restore rollback` does: every machine that sees the end removes the secret.
func (o *operator) rollBack(ctx context.Context, r *plan.Runner, party string) error {
	st, err := r.Rollback(ctx, o.plan.Plan, party)
	if err != nil || !st.Phase.Finished() {
		return err
	}
	calm := !o.w.stormy
	if err = r.Share(ctx, o.plan.Plan, nil); err != nil && calm && ctx.Err() == nil {
		o.w.violated(recovers, "%s cannot remove the secret: %v", o.name, err)
	}
	return err
}

// runCommand runs a command, which the operator interrupts after a while. It reports whether it was killed.
func (o *operator) runCommand(ctx context.Context, name string,
	command func(context.Context, *plan.Runner) error,
) (killed bool) {
	ctx, cancel := context.WithTimeout(ctx, o.w.between(time.Second, 3*time.Minute))
	defer cancel()
	random := rand.New(rand.NewPCG(o.w.random.Uint64(), 0))
	jitter := func(bound time.Duration) time.Duration { return time.Duration(random.Int64N(int64(bound))) }
	return o.w.runProcess(ctx, o.host, o.name, func(ctx context.Context, p *process) {
		workFor := func(goal effect) func(context.Context, *plan.Task) error {
			return func(ctx context.Context, t *plan.Task) error { return o.work(ctx, p, t.Step, goal) }
		}
		p.report(name, command(ctx, &plan.Runner{
			Board: p.repo.Plans(plan.DocumentKind), Lock: planstore.NewLock(p.repo.Store(), o.name, lockTTL),
			Dir: p.dir, Machine: plan.Machine{ID: o.name, Host: o.name}, TakeOver: o.replacement,
			Poll:    5 * time.Second,
			Jitter:  jitter,
			Clock:   o.host.now,
			Secret:  []byte("keys"),
			Actions: plan.Actions{"work": {Do: workFor(complete), Undo: workFor(absent)}},
		}))
	})
}

// work does or undoes a step. That takes time, and can fail or be killed halfway.
func (o *operator) work(ctx context.Context, p *process, step plan.Step, goal effect) error {
	if err := p.await(ctx, fmt.Sprintf("begin to make %s %s", step.Name, goal), 0); err != nil {
		return err
	}
	o.w.plans.beginWork(o.plan, step, goal, p)
	if err := p.await(ctx, "end work on "+step.Name, o.w.between(0, 10*time.Second)); err != nil {
		o.w.plans.endWork(o.plan, step, partial)
		return err
	}
	if o.w.stormy && o.w.chance(0.15) {
		o.w.plans.endWork(o.plan, step, partial)
		return errors.New("the step fails")
	}
	o.w.plans.endWork(o.plan, step, goal)
	if o.w.chance(5 * o.w.crash) {
		p.kill()
	}
	return nil
}
