package main

import (
	"context"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
)

// losses is a program for the scripts: `losses --to-revision N` prints the loss report of `restore plan`,
// which otherwise needs a machine.
func losses() {
	runAlone(&command.Spec{Run: printTestLoss, Flags: append(new(command.PointOptions).Flags(), command.GoDuration(new(time.Hour), "patience", ""))})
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
