package main

import (
	"context"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/restorecmd"
	"etcd-steward/cmd/steward/internal/source"
)

// losses is a program for the scripts: `losses --to-revision N` prints the loss report of `restore plan`,
// which otherwise needs a machine.
func losses() {
	o := &lossOptions{patience: time.Hour}
	runAlone(&command.Spec{Run: o.run, Flags: append(o.point.Flags(), command.Duration(&o.patience, "patience", ""))})
}

type lossOptions struct {
	point    command.PointOptions
	patience time.Duration
}

func (o *lossOptions) run(ctx context.Context, s *command.Session) error {
	at, err := o.point.Point(s.Call)
	if err != nil {
		return err
	}
	view, err := source.View(ctx, s, &source.Request{Use: source.Reading})
	if err != nil {
		return err
	}
	located, err := point.Locate(ctx, view.Repo, at, point.Options{Identities: view.Identities})
	if err != nil {
		return err
	}
	return s.PrintTo(s.Stdout, restorecmd.FindLoss(ctx, s, located, view, o.point.Without, o.patience).Print)
}
