package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func planShowCommand() *cli.Command {
	return &cli.Command{
		Name:      "show",
		Usage:     "show the steps of a plan and the state after each of them",
		ArgsUsage: "PLAN",
		Description: `Lists the steps in the order in which they are executed. AFTER names the steps of other parties that come first. NOTE marks steps that cannot be
rolled back once they have begun, and optional ones. -o json prints the plan itself.

   steward plan show member-replace-0123456789abcdef`,
		Action: command.Configured(planShow),
	}
}

func planShow(ctx context.Context, s *command.Session) error {
	all, err := openPlans(ctx, s)
	if err != nil {
		return err
	}
	p, err := all.store.Load(ctx, s.Args().First())
	if err != nil {
		return err
	}
	return s.Answer(p, func(page *term.Page) {
		planPage(page, p)
		page.Line("")
		page.Line(command.NotAuthenticated)
	})
}
