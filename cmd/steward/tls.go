package main

import (
	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
)

func tlsGroup() *cli.Command {
	return command.Group("tls", "issue, check, enable and rotate etcd's certificates",
		tlsCheckCommand(),
		tlsInitCommand(),
		tlsIssueCommand(),
		tlsEnableCommand(),
		tlsRotateGroup(),
		tlsCSRCommand(),
		tlsInstallCommand(),
		tlsRecoverCommand(),
		tlsRenewCommand(),
	)
}
