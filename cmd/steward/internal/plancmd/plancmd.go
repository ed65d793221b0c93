// Package plancmd has the commands of `steward plan`, and what other commands need to propose a plan or to
// join one. It knows no kind of plan: the package that makes a plan implements [Kind] for it.
package plancmd

import (
	"etcd-steward/cmd/steward/internal/command"
)

// Command returns `steward plan`, for plans of these kinds.
func Command(kinds ...Kind) *command.Spec {
	return &command.Spec{
		Name: "plan", Summary: "list, resume and roll back multi-host plans",
		Commands: []*command.Spec{
			listCommand(), showCommand(kinds), StatusCommand(), codeCommand(),
			runCommand(kinds), rollbackCommand(kinds), closeCommand(kinds),
		},
	}
}
