package plancmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/internal/term/live"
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

func (o *statusOptions) run(ctx context.Context, s *command.Session) error {
	all, err := Find(ctx, s)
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
		if st, err = all.watchPlan(ctx, id); errors.Is(err, live.ErrQuit) {
			return nil
		}
	} else if st, err = all.Store.Status(ctx, id); err == nil {
		err = s.Answer(st, func(p *term.Page) { statusPage(p, st, time.Now()) })
	}
	if err != nil {
		return err
	}
	return statusVerdict(st)
}

// ShowStatus is the answer of commands that change a plan.
func (a *Plans) ShowStatus(ctx context.Context, id string) error {
	st, err := a.Store.Status(ctx, id)
	if err != nil {
		return err
	}
	if a.Brief && st.Phase == plan.Done {
		return a.Answer(st, func(p *term.Page) { p.Line("done: %s", st.Title) })
	}
	return a.Answer(st, func(p *term.Page) { statusPage(p, st, time.Now()) })
}

// statusVerdict returns an error if a step has failed, or if the plan was tampered with.
func statusVerdict(s *plan.Status) error {
	if s.Problem != "" {
		return fail.Refused(command.Answered(errors.New(s.Problem)), hint.F(
			"find out who changed the store and check the hosts, then: {steward plan close %s --force REASON}",
			s.ID))
	}
	failed := s.Failed()
	if len(failed) == 0 || s.Finished {
		return nil
	}
	f := failed[0]
	return command.Wanting(resumeAdvice(s, f.Party),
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
		"state", PhaseText(s.Phase),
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

// sharedSteps returns the steps that several parties do alike, and those between them, in their order; nil if
// no two parties do the same.
func sharedSteps(s *plan.Status) (names []string) {
	shared := false
	for _, party := range s.Parties {
		at := 0 // behind the last step that is known
		for _, step := range party.Steps {
			name := shortStep(step.Name, party.Party)
			if i := slices.Index(names, name); i >= 0 {
				at, shared = i+1, true
				continue
			}
			names = slices.Insert(names, at, name)
			at++
		}
	}
	if !shared {
		return nil
	}
	return names
}

// stepGrid shows the progress of parties that do the same, side by side.
func stepGrid(p *term.Page, s *plan.Status, names []string, now time.Time) {
	titles, hosts := []string{"step"}, []any{""}
	for _, party := range s.Parties {
		titles, hosts = append(titles, party.Party), append(hosts, party.Machine.Host)
	}
	t := term.NewTable(titles...)
	t.Row(hosts...)
	for _, name := range names {
		row := []any{name}
		for _, party := range s.Parties {
			cell := ""
			for _, step := range party.Steps {
				if shortStep(step.Name, party.Party) == name {
					cell = progressText(step, now)
					t.Note(step.Name, step.Error)
				}
			}
			row = append(row, cell)
		}
		t.Row(row...)
	}
	for _, party := range s.Parties {
		t.Note(party.Party+" waits for", waitsFor(party))
		t.Note(party.Party+" was not rolled back", party.Left)
		if !party.Stopped.IsZero() && !s.Finished {
			t.Note(fmt.Sprintf("%s stopped on %s at %s", party.Party, party.Machine.Host,
				term.Time(party.Stopped)), party.Why)
		}
	}
	p.Line("")
	p.Table(t)
}

// waitsFor returns what holds up a party's next step; "" if nothing does.
func waitsFor(party plan.PartyStatus) string {
	for _, step := range party.Steps {
		if step.Mark == "" {
			return strings.Join(step.Waits, ", ")
		}
	}
	return ""
}

// progressText returns how far a step is, and how long it has taken.
func progressText(s plan.StepStatus, now time.Time) string {
	switch {
	case s.Mark == plan.DoneOK:
		return "done " + term.Age(s.Ended.Sub(s.Began))
	case s.Mark == plan.Begun && !now.IsZero():
		return "begun " + term.Age(now.Sub(s.Began))
	}
	return stepText(s)
}
