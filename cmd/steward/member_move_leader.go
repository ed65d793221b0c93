package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func memberMoveLeaderCommand() *cli.Command {
	return &cli.Command{
		Name:      "move-leader",
		Usage:     "move the leadership to another voter",
		ArgsUsage: "[MEMBER]",
		Description: `Without MEMBER, the voter that has applied the most entries becomes the leader. The command waits until all members have followed the new leader for
some seconds.

   steward member move-leader m2`,
		Action: command.Configured(func(ctx context.Context, s *command.Session) error {
			site, err := s.Site()
			if err != nil {
				return err
			}
			leader, err := site.MoveLeader(ctx, s.Args().First(), s.Note)
			if err != nil {
				return err
			}
			return s.Answer(leader, func(p *term.Page) { p.Line("%s leads", leader) })
		}),
	}
}
