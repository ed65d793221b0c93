package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/internal/term/live"
)

func planStatusCommand() *cli.Command {
	return &cli.Command{
		Name:      "status",
		Usage:     "show the progress of a plan on all its hosts",
		ArgsUsage: "[PLAN]",
		Description: `Without PLAN, the plan that was opened last. Exits with 3 if a step has failed, and with 4 if the plan was tampered with. Without the plan's code,
the status is shown, but not authenticated.
A step that is "begun" is running, or its command was killed. If in doubt, repeat the command on that host: it resumes.
With --watch, the status is refreshed until the plan is finished or q is pressed. Without a terminal, each change is printed.

   steward plan status
   steward plan status member-replace-0123456789abcdef --watch`,
		Flags:  []cli.Flag{command.BoolFlag("watch", "refresh until the plan is finished", "w")},
		Action: command.Configured(planStatus),
	}
}

func planStatus(ctx context.Context, s *command.Session) error {
	all, err := openPlans(ctx, s)
	if err != nil {
		return err
	}
	id := s.Args().First()
	if s.NArg() == 0 {
		if id, err = all.store.Newest(ctx); err != nil {
			return err
		}
	}
	var st *plan.Status
	if s.Bool("watch") {
		if st, err = all.watchPlan(ctx, id); errors.Is(err, live.ErrQuit) {
			return nil
		}
	} else if st, err = all.store.Status(ctx, id); err == nil {
		err = s.Answer(st, func(p *term.Page) { statusPage(p, st, time.Now()) })
	}
	if err != nil {
		return err
	}
	return statusVerdict(st)
}

// showStatus is the answer of commands that change a plan.
func (a *plans) showStatus(ctx context.Context, id string) error {
	st, err := a.store.Status(ctx, id)
	if err != nil {
		return err
	}
	return a.Answer(st, func(p *term.Page) { statusPage(p, st, time.Now()) })
}

// statusVerdict returns an error if a step has failed, or if the plan was tampered with.
func statusVerdict(s *plan.Status) error {
	if s.Problem != "" {
		return fail.Refused(command.Answered(errors.New(s.Problem)), fmt.Sprintf(
			"find out who changed the store and check the hosts, then: steward plan close %s --force REASON",
			s.ID))
	}
	failed := s.Failed()
	if len(failed) == 0 || s.Finished {
		return nil
	}
	f := failed[0]
	return command.Wanting(resumeAdvice(s, f.Party), "step %s of plan %s failed on %s: %s", f.Name, s.ID, f.Host,
		f.Error)
}

// resumeAdvice returns the commands that continue after a party has stopped.
func resumeAdvice(s *plan.Status, party string) string {
	args := fmt.Sprintf("%s --party %s", s.ID, party)
	next := "steward plan run " + args
	if s.Phase == plan.RollingBack {
		next = "steward plan rollback " + args
	} else if !s.RollbackOver {
		next += "; or undo it: steward plan rollback " + args
	}
	return next
}

// statusPage shows all parties of a plan. Ages are relative to now; if that is zero, there are none.
func statusPage(p *term.Page, s *plan.Status, now time.Time) {
	trust := command.NotAuthenticated
	if s.Authenticated {
		trust = "authenticated with the plan's code"
	} else if s.Problem != "" {
		trust = "NOT AUTHENTICATED: " + s.Problem
	}
	p.Fields(
		"plan", s.ID,
		"what", s.Title,
		"state", phaseText(s.Phase),
		"rollback", rollbackText(s),
		"time left", estimateText(s, now),
		"late", strings.Join(s.Behind(), ", "),
		"trust", trust)
	if names := sharedSteps(s); names != nil {
		stepGrid(p, s, names, now)
		return
	}
	t := term.NewTable("party", "host", "step", "state", ">since", "~waits for")
	for _, party := range s.Parties {
		host := "-"
		if party.Machine.Host != "" {
			host = party.Machine.Host
		}
		for _, step := range party.Steps {
			t.Row(party.Party, host, step.Name, stepText(step), stepAge(step.StepState, now),
				strings.Join(step.Waits, ", "))
			t.Note(step.Name, step.Error)
		}
		t.Note(party.Party+" was not rolled back", party.Left)
		if !party.Stopped.IsZero() && !s.Finished {
			t.Note(fmt.Sprintf("%s stopped on %s at %s", party.Party, host, term.Time(party.Stopped)),
				party.Why)
		}
	}
	p.Line("")
	p.Table(t)
}

func estimateText(s *plan.Status, now time.Time) string {
	if s.SecondsLeft == 0 || now.IsZero() {
		return ""
	}
	return "about " + term.Age(time.Duration(s.SecondsLeft)*time.Second) + ", while all machines are at work"
}

func rollbackText(s *plan.Status) string {
	switch {
	case s.Phase == plan.RollingBack:
		return "in progress"
	case s.RollbackOver:
		return "no longer possible"
	case s.RollbackUntil != "":
		return "possible until step " + s.RollbackUntil + " begins"
	case s.Finished:
		return ""
	}
	return "possible until the plan is done"
}

func stepText(s plan.StepStatus) string {
	switch {
	case s.Mark == "" && s.Optional:
		return "optional"
	case s.Mark == "":
		return "-"
	case s.Mark == plan.Failed:
		return "FAILED"
	case s.Left:
		return "NOT UNDONE"
	case s.Mark == plan.Undoing && s.Error != "":
		return "UNDO FAILED"
	}
	return string(s.Mark)
}

// stepAge returns how long ago a step last changed.
func stepAge(s plan.StepState, now time.Time) string {
	at := s.Began
	for _, later := range []time.Time{s.Ended, s.Undo, s.Undone} {
		if !later.IsZero() {
			at = later
		}
	}
	if at.IsZero() || now.IsZero() {
		return ""
	}
	return term.Age(now.Sub(at))
}
