package main

import (
	"context"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
)

// losses is a program for the scripts: `losses --to-revision N` prints the loss report of `restore plan`,
// which otherwise needs a machine.
func losses() {
	app := newApp(os.Stdin, os.Stdout, os.Stderr)
	app.Commands = []*cli.Command{{
		Name: "print", Action: command.Configured(printTestLoss),
		Flags: append(command.PointFlags(), &cli.DurationFlag{Name: "patience", Value: time.Hour}),
	}}
	command.Equip("", app.Commands)
	if err := app.Run(append([]string{"losses", "print"}, os.Args[1:]...)); err != nil {
		os.Exit(int(command.Explain(os.Stderr, err, false)))
	}
}

func printTestLoss(ctx context.Context, s *command.Session) error {
	at, err := s.Point("", "to")
	if err != nil {
		return err
	}
	r, err := kubecmd.OpenObjectRepo(ctx, s)
	if err != nil {
		return err
	}
	located, err := r.LocatePoint(ctx, at)
	if err != nil {
		return err
	}
	return s.PrintTo(s.Stdout, findLoss(ctx, s, located, r.View, s.Duration("patience")).printLoss)
}
