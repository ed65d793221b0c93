package main

import (
	"context"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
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

func (o *lossOptions) run(ctx context.Context, s *command.Call) error {
	at, err := o.point.Point(s)
	if err != nil {
		return err
	}
	view, err := source.View(ctx, s.Session, &source.Request{Use: source.Reading})
	if err != nil {
		return err
	}
	located, err := point.Locate(ctx, view.Repo, at, point.Options{Identities: view.Identities})
	if err != nil {
		return err
	}
	loss := restores.FindLoss(ctx, s.Session, located, view, strings.Join(o.point.Without, ","), o.patience)
	return s.PrintTo(s.Stdout, loss.Print)
}
