package main

import (
	"context"

	"github.com/urfave/cli/v2"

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
		Action: configured(func(ctx context.Context, s *session) error {
			site, err := s.site()
			if err != nil {
				return err
			}
			leader, err := site.MoveLeader(ctx, s.Args().First(), s.note)
			if err != nil {
				return err
			}
			return s.answer(leader, func(p *term.Page) { p.Line("%s leads", leader) })
		}),
	}
}
