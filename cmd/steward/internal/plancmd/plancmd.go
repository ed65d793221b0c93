// Package plancmd has the commands of `steward plan`, and the flags with which others make or join a plan.
package plancmd

import (
	"context"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

// Command returns `steward plan`, for plans of these kinds.
func Command(kinds ...plans.Kind) *command.Spec {
	return &command.Spec{
		Name: "plan", Summary: "list, resume and roll back multi-host plans",
		Commands: []*command.Spec{
			listCommand(), showCommand(kinds), StatusCommand(), codeCommand(),
			runCommand(kinds), rollbackCommand(kinds), closeCommand(kinds),
		},
	}
}

// ForceFlag declares --force for a command that makes a plan.
func ForceFlag(reason *string) *command.Flag {
	return command.String(reason, "force", "override soft preconditions, recording `REASON`")
}

func codeCommand() *command.Spec {
	return &command.Spec{
		Name: "code", Args: "[PLAN]", Summary: "print the code that the other machines of a plan ask for",
		Help: `Run it on the machine that made the plan, also while that command still waits. Without PLAN,
it takes the open plan, and exits with 3 if there is none yet. Keep the code secret until the plan is finished.`,
		Examples: []string{"steward plan code", "steward plan code -o json"},
		Uses:     command.Store | command.State,
		Run: func(ctx context.Context, s *command.Call) error {
			a, err := plans.FindCode(ctx, s.Session, s.Arg(0))
			if err != nil {
				return err
			}
			return s.Answer(a, func(page *term.Page) { page.Line("%s", a.Code) })
		},
	}
}
