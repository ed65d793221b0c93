package plancmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/internal/term/live"
	"etcd-steward/internal/wait"
)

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
		err = errors.Join(err, a.PrintTo(a.Stdout, func(p *term.Page) { plans.PrintStatus(p, st, time.Now()) }))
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
