package plancmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/internal/term/live"
	"etcd-steward/internal/wait"
)

type statusOptions struct{ watch bool }

// StatusCommand returns `steward plan status`.
func StatusCommand() *command.Spec {
	o := new(statusOptions)
	return &command.Spec{
		Name: "status", Args: "[PLAN]", Summary: "show the progress of a plan on all its hosts",
		Help: `Without PLAN, the plan that was opened last. Exits with 3 if a step has failed, and with 4 if
the plan was tampered with. A step that is "begun" is running, or its command was killed. If in doubt, repeat
the command on that host: it resumes.`,
		Details: `Without the plan's code, the status is shown, but not authenticated. With --watch, it is
refreshed until the plan is finished or q is pressed. Without a terminal, each change is printed.`,
		Examples: []string{"steward plan status", "steward plan status member-replace-0123456789abcdef --watch"},
		Flags:    []*command.Flag{command.Bool(&o.watch, "watch", "refresh until the plan is finished").Alias("w")},
		Uses:     command.Store | command.State,
		Run:      o.run,
	}
}

func (o *statusOptions) run(ctx context.Context, s *command.Call) error {
	all, err := plans.Find(ctx, s.Session)
	if err != nil {
		return err
	}
	id := s.Arg(0)
	if len(s.Arguments) == 0 {
		if id, err = all.Store.Newest(ctx); err != nil {
			return err
		}
	}
	var st *plan.Status
	if o.watch {
		if st, err = watchPlan(ctx, all, id); errors.Is(err, live.ErrQuit) {
			return nil
		}
	} else if st, err = all.Store.Status(ctx, id); err == nil {
		err = s.Answer(st, func(p *term.Page) { plans.PrintStatus(p, st, time.Now()) })
	}
	if err != nil {
		return err
	}
	return statusVerdict(st)
}

// statusVerdict returns an error if a step has failed, or if the plan was tampered with.
func statusVerdict(s *plan.Status) error {
	if s.Problem != "" {
		return fail.Refused(session.Answered(errors.New(s.Problem)), hint.F(
			"find out who changed the store and check the hosts, then: {steward plan close %s --force REASON}",
			s.ID))
	}
	failed := s.Failed()
	if len(failed) == 0 || s.Finished {
		return nil
	}
	f := failed[0]
	return session.Wanting(resumeAdvice(s, f.Party),
		"step %s of plan %s failed on %s: %s", f.Name, s.ID, f.Host, f.Error)
}

// resumeAdvice returns the commands that continue after a party has stopped.
func resumeAdvice(s *plan.Status, party string) hint.Text {
	run := hint.F("{steward plan run %s --party %s}", s.ID, party)
	undo := hint.F("{steward plan rollback %s --party %s}", s.ID, party)
	switch {
	case s.Phase == plan.RollingBack:
		return undo
	case s.RollbackOver:
		return run
	}
	return hint.F("%s; or undo it: %s", run, undo)
}

// watchEvery is how often --watch reads the status.
const watchEvery = time.Second

// watchPlan shows the status until the plan is finished, and returns the last one. On a terminal it has a
// screen of its own, and the last status stays when that is closed.
func watchPlan(ctx context.Context, a *plans.Plans, id string) (st *plan.Status, err error) {
	if a.JSON() || !term.IsTerminal(a.Stdout) {
		return followPlan(ctx, a, id, printChanged(a))
	}
	err = live.Show(ctx, a.Stdin, a.Stdout, func(ctx context.Context, draw func(live.Frame)) (err error) {
		draw(live.Frame{Title: "waiting for the store ..."})
		st, err = followPlan(ctx, a, id, func(s *plan.Status, away error) error {
			draw(statusFrame(a, s, away))
			return nil
		})
		return err
	})
	if st != nil {
		err = errors.Join(err,
			a.PrintTo(a.Stdout, func(p *term.Page) { plans.PrintStatus(p, st, time.Now()) }))
	}
	return st, err
}

// followPlan passes each status to show. away is the reason why the store did not return a newer one.
func followPlan(ctx context.Context, a *plans.Plans, id string, show func(s *plan.Status, away error) error,
) (st *plan.Status, _ error) {
	for {
		now, err := a.Store.Status(ctx, id)
		if now != nil {
			st = now
		}
		if err != nil && (st == nil || !a.Store.Away(err)) {
			return st, err
		}
		if err := show(st, err); err != nil {
			return st, err
		}
		if st.Finished || st.Phase == "" || st.Problem != "" {
			return st, nil
		}
		if wait.Sleep(ctx, watchEvery) != nil {
			return st, ctx.Err()
		}
	}
}

// statusFrame has an item for each step that has failed.
func statusFrame(a *plans.Plans, s *plan.Status, away error) live.Frame {
	p := a.Page()
	if away != nil {
		p.Line("warning: the store does not answer; this is the last known status: %v", away)
	}
	plans.PrintStatus(p, s, time.Now())
	p.Line("")
	frame := live.Frame{Title: command.WatchTitle(time.Now(), watchEvery), Text: p.String()}
	if s.Finished {
		return frame
	}
	for _, f := range s.Failed() {
		details := a.Page()
		details.Line("          %s", f.Error)
		command.PrintNextSteps(details, a.Complete(resumeAdvice(s, f.Party)))
		frame.Items = append(frame.Items, live.Item{
			Key: f.Name, Summary: term.Clean(fmt.Sprintf("FAILED  step %s on %s", f.Name, f.Host)),
			Details: details.String(),
		})
	}
	return frame
}

// printChanged prints a status if it differs from the previous one. Ages are left out.
func printChanged(a *plans.Plans) func(s *plan.Status, away error) error {
	var last string
	told := false
	return func(s *plan.Status, away error) error {
		if away != nil && !told {
			a.Note("warning: the store does not answer; retrying: %v", away)
		}
		told = away != nil
		text := a.Page()
		plans.PrintStatus(text, s, time.Time{})
		if text.String() == last {
			return nil
		}
		last = text.String()
		return a.Answer(s, func(p *term.Page) {
			plans.PrintStatus(p, s, time.Time{})
			p.Line("")
		})
	}
}
