package rolling

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/wait"
)

// A Step does and undoes one action. Undo is nil if there is nothing to undo.
type Step[Job any] struct {
	Do, Undo func(context.Context, Job) error
}

// Actions describes how a kind of plan runs on this machine.
type Actions[Job any] struct {
	Steps map[string]Step[Job]
	Poll  time.Duration
	// Resume is the hint for a failed step that has none.
	Resume hint.Text
	// Begin inspects the machine before each step.
	Begin func(Task) (Job, error)
	// End, unless nil, follows each step that has begun, also a failed one.
	End func() error
}

// Install gives the actions to a runner, which then waits while a step of another party has failed.
func (a Actions[Job]) Install(r *plan.Runner) {
	r.Actions, r.AwaitRepair = plan.Actions{}, true
	for name, s := range a.Steps {
		r.Actions[name] = plan.Action{Do: a.action(r, s.Do, false), Undo: a.action(r, s.Undo, true)}
	}
}

func (a Actions[Job]) action(r *plan.Runner, step func(context.Context, Job) error, undoing bool,
) func(context.Context, *plan.Task) error {
	if step == nil {
		return nil
	}
	return func(ctx context.Context, t *plan.Task) error {
		job, err := a.Begin(Task{Task: t, Undoing: undoing, runner: r, poll: a.Poll})
		if err != nil {
			return err
		}
		if err = step(ctx, job); !undoing && fail.AdviceOf(err).IsZero() {
			err = fail.Hint(err, a.Resume)
		}
		if a.End == nil {
			return err
		}
		return cmp.Or(err, a.End())
	}
}

// A Task is a step that is being done or undone.
type Task struct {
	*plan.Task
	Undoing bool

	runner *plan.Runner
	poll   time.Duration
}

func (t Task) waiter() Party {
	return Party{Runner: t.runner, Plan: t.Plan, Poll: t.poll, Say: t.Say, Undoing: t.Undoing}
}

// Await is [Party.Await].
func (t Task) Await(ctx context.Context, what string, limit time.Duration, try func() error) error {
	return t.waiter().Await(ctx, what, limit, try)
}

// AwaitTurn is the gate before a restart: [Party.AwaitTurn].
func (t Task) AwaitTurn(ctx context.Context, turn Turn) error {
	return t.waiter().AwaitTurn(ctx, turn)
}

// AwaitSteady is the gate after a restart. The member must serve, and do so again after settle, since etcd
// can still exit after its first answer.
func (t Task) AwaitSteady(ctx context.Context, what string, limit, settle time.Duration, serves func() error,
) error {
	if err := t.Await(ctx, what, limit, serves); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, settle); err != nil {
		return err
	}
	return t.Await(ctx, what, limit, serves)
}

// ClientPorts returns the ports at which an etcd serves clients; none for nil.
func ClientPorts(e *host.Workload) (ports []int) {
	if e == nil {
		return nil
	}
	for _, raw := range append(e.ClientURLs(), e.URLs("listen-client-http-urls")...) {
		if u, err := url.Parse(raw); err == nil {
			if port, err := strconv.Atoi(u.Port()); err == nil && !slices.Contains(ports, port) {
				ports = append(ports, port)
			}
		}
	}
	return ports
}
