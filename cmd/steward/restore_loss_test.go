package main

import (
	"context"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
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
	view, err := s.ForViewing(ctx, command.StandbyOptions{})
	if err != nil {
		return err
	}
	located, err := point.Locate(ctx, view.Repo, at, point.Options{Identities: view.Identities})
	if err != nil {
		return err
	}
	return s.PrintTo(s.Stdout, findLoss(ctx, s, located, view, s.Duration("patience")).printLoss)
}
