package rolling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
)

var (
	// ErrPhase interrupts a step that waits while its plan is no longer open.
	ErrPhase = errors.New("the plan is no longer open")
	// ErrDied ends the wait for a restarted member.
	ErrDied = errors.New("etcd exited after its start")
)

const (
	// SayEvery is how often a step repeats why it waits.
	SayEvery = 15 * time.Second
	// WhileOpen is the limit of a wait that lasts as long as the plan is open, or being rolled back.
	WhileOpen = 0
	// RootHint is the way out when etcd refuses a user.
	RootHint = "pass a user with the role root: --user root --password-file FILE"
)

// RefusePermission turns a request's lack of permission into a refusal.
func RefusePermission(err error) error {
	if err == nil || !probe.NeedsUser(err) {
		return err
	}
	return fail.Refused(err, RootHint)
}

// EtcdOf returns the etcd of a machine that is a member, as its WAL says; nil if there is none.
func EtcdOf(m *host.Machine, cluster, member membership.ID) *host.Workload {
	want := host.Identity{Cluster: uint64(cluster), Member: uint64(member)}
	for i := range m.Etcds {
		if id, err := m.Whose(&m.Etcds[i]); err == nil && id == want {
			return &m.Etcds[i]
		}
	}
	return nil
}

// CheckServing returns nil if an answer is that of a member which has served a linearizable read.
func CheckServing(answer probe.Answer, id membership.ID) error {
	switch {
	case answer.Err != nil:
		return fmt.Errorf("%s: %w", answer.Endpoint, answer.Err)
	case answer.MemberID != uint64(id):
		return fmt.Errorf("%s is member %x, not %s", answer.Endpoint, answer.MemberID, id)
	case !answer.Quorum:
		return fmt.Errorf("%s does not answer linearizable reads", answer.Endpoint)
	}
	return nil
}

// A Party is a machine's command for a plan.
type Party struct {
	Runner *plan.Runner
	Plan   *plan.Plan
	Poll   time.Duration
	Say    func(format string, a ...any)
	// Undoing reports that the present step is being undone.
	Undoing bool
}

// briefWait is how long a step waits before it says why.
const briefWait = 2 * time.Second

// Await calls try until it returns nil, a refusal or ErrDied.
func (p Party) Await(ctx context.Context, what string, limit time.Duration, try func() error) error {
	var why error
	begun := time.Now()
	next := begun.Add(briefWait)
	done, err := wait.Until(ctx, p.Poll, cmp.Or(limit, wait.Forever), func() (bool, error) {
		switch why = try(); {
		case why == nil, fail.ExitCode(why) == fail.Unsafe, errors.Is(why, ErrDied):
			return true, why
		case ctx.Err() != nil:
			return false, context.Cause(ctx)
		case time.Now().After(next):
			p.Say("%s: %v", what, why)
			next = time.Now().Add(SayEvery)
		}
		if limit != WhileOpen || time.Since(begun) <= briefWait {
			return false, nil
		}
		st, err := p.Runner.State(ctx, p.Plan)
		if err == nil && (st.Phase.Finished() || st.Phase == plan.RollingBack && !p.Undoing) {
			return false, ErrPhase
		}
		return false, wait.Sleep(ctx, 4*p.Poll) // each attempt reads the store now
	})
	if done || err != nil {
		return err
	}
	return fmt.Errorf("%s: gave up after %v: %w", what, limit, why)
}

// Run executes the party with a name, and returns when the plan is done on all machines. While a step of
// another party has failed, it waits. If the plan is rolled back meanwhile, it undoes the party's steps and
// returns an error.
func (p Party) Run(ctx context.Context, name string) error {
	runErr := p.Runner.Run(ctx, p.Plan, name)
	if runErr == nil {
		runErr = p.awaitOthers(ctx)
	}
	st, err := p.Runner.State(ctx, p.Plan)
	switch {
	case err == nil && st.Phase == plan.RollingBack:
		p.Say("the plan is being rolled back: undoing the steps of %s", name)
		if _, err := p.Runner.Rollback(ctx, p.Plan, name); err != nil {
			return err
		}
		return fail.New(fail.Failed, fmt.Errorf("plan %s was rolled back", p.Plan.ID),
			hint.F("{steward plan status %s}", p.Plan.ID))
	case runErr != nil || err != nil || st.Phase == plan.Done:
		return cmp.Or(runErr, err)
	}
	return fail.Refused(fmt.Errorf("plan %s is %s", p.Plan.ID, st.Phase), hint.F("{steward plan list}"))
}

// awaitOthers waits until the plan is no longer open.
func (p Party) awaitOthers(ctx context.Context) error {
	said := ""
	_, err := wait.Until(ctx, 3*p.Poll, wait.Forever, func() (bool, error) {
		st, err := p.Runner.State(ctx, p.Plan)
		if err != nil || st.Phase != plan.Open {
			return true, err
		}
		text := "waiting for the other machines to finish"
		if failed := p.Plan.Status(st).Failed(); len(failed) > 0 {
			text = fmt.Sprintf("waiting for %s to resume after: %s", failed[0].Party, failed[0].Error)
		}
		if text != said {
			p.Say("%s", text)
			said = text
		}
		return false, nil
	})
	return err
}
