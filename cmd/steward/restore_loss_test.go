package main

import (
	"context"
	"os"
	"time"

	"github.com/urfave/cli/v2"
)

// losses is a program for the scripts: `losses --to-revision N` prints the loss report of `restore plan`,
// which otherwise needs a machine.
func losses() {
	app := newApp(os.Stdin, os.Stdout, os.Stderr)
	app.Commands = []*cli.Command{{
		Name: "print", Action: configured(printTestLoss),
		Flags: append(pointFlags(), &cli.DurationFlag{Name: "patience", Value: time.Hour}),
	}}
	equip("", app.Commands)
	if err := app.Run(append([]string{"losses", "print"}, os.Args[1:]...)); err != nil {
		os.Exit(int(explain(os.Stderr, err, false)))
	}
}

func printTestLoss(ctx context.Context, s *session) error {
	at, err := s.point("", "to")
	if err != nil {
		return err
	}
	r, err := openObjectRepo(ctx, s)
	if err != nil {
		return err
	}
	located, err := r.locatePoint(ctx, at)
	if err != nil {
		return err
	}
	return s.printTo(s.stdout, findLoss(ctx, s, located, r.view, s.Duration("patience")).printLoss)
}
