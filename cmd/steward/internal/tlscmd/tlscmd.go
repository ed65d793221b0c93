// Package tlscmd has the commands of `steward tls`, and the kind of plan that rolls certificates out.
package tlscmd

import (
	"etcd-steward/cmd/steward/internal/command"
)

// Command returns `steward tls`.
func Command() *command.Spec {
	return &command.Spec{
		Name: "tls", Summary: "issue, check, enable and rotate etcd's certificates",
		Commands: []*command.Spec{
			checkCommand(), initCommand(), issueCommand(), enableCommand(), rotateCommand(), csrCommand(),
			installCommand(), recoverCommand(), renewCommand(),
		},
	}
}
