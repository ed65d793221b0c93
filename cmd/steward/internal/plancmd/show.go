package plancmd

import (
	"context"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func showCommand(kinds []plans.Kind) *command.Spec {
	return &command.Spec{
		Name: "show", Args: "PLAN", Summary: "show the steps of a plan and the state after each of them",
		Help: `Lists the steps in the order in which they are executed. AFTER names the steps of other parties
that come first. NOTE marks steps that cannot be rolled back once they have begun, and optional ones. -o json
prints the plan itself.`,
		Examples: []string{"steward plan show member-replace-0123456789abcdef"},
		Uses:     command.Store | command.State,
		Run:      func(ctx context.Context, s *command.Call) error { return runShow(ctx, s, kinds) },
	}
}

func runShow(ctx context.Context, s *command.Call, kinds []plans.Kind) error {
	all, err := plans.Find(ctx, s.Session)
	if err != nil {
		return err
	}
	p, err := all.Store.Load(ctx, s.Arg(0))
	if err != nil {
		return err
	}
	return s.Answer(p, func(page *term.Page) {
		plans.PrintPlan(page, p, plans.KindOf(p, kinds))
		page.Line("")
		page.Line(session.NotAuthenticated)
	})
}
