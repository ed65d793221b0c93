package main

import "github.com/urfave/cli/v2"

func tlsGroup() *cli.Command {
	return group("tls", "issue, check, enable and rotate etcd's certificates",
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
