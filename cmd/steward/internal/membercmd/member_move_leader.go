package membercmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func moveLeaderCommand() *command.Spec {
	return &command.Spec{
		Name: "move-leader", Args: "[MEMBER]", Summary: "move the leadership to another voter",
		Help: `Without MEMBER, the voter that has applied the most entries becomes the leader. The command
waits until all members have followed the new leader for some seconds.`,
		Examples: []string{"steward member move-leader m2"},
		Uses:     command.Etcd,
		Changes:  command.ChangesSystem, Preserves: true,
		Run: moveLeader,
	}
}

func moveLeader(ctx context.Context, s *command.Session) error {
	site, err := s.Site()
	if err != nil {
		return err
	}
	leader, err := site.MoveLeader(ctx, s.Arg(0), s.Note)
	if err != nil {
		return err
	}
	return s.Answer(leader, func(p *term.Page) { p.Line("%s leads", leader) })
}
