package main

import (
	"io"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/backupcmd"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/healthcmd"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/cmd/steward/internal/maintaincmd"
	"etcd-steward/cmd/steward/internal/setupcmd"
	"etcd-steward/internal/version"
)

const description = `stewardd takes backups on schedule. steward lists, verifies and restores them, takes one now, and changes members.

At 3 a.m. with a dead control plane, in this order:
   steward backup list
   steward restore plan       (if you start etcd yourself: restore data-dir)

A first backup of any etcd, without root; each command prints the next one:
   steward identity new

Flags may stand anywhere. Their defaults come from /etc/steward/steward.yaml, then from what runs on this machine;
` + "`steward config show`" + ` prints all values and their sources.

Exit codes:
   0    done and verified
   1    failed
   2    wrong usage
   3    a check found problems
   4    refused as unsafe
   130  interrupted

Results go to standard output, everything else to standard error.`

// newApp returns the command line. None of it is global, so that every test can have its own.
func newApp(stdin io.Reader, stdout, stderr io.Writer) *cli.App {
	app := &cli.App{
		Name:            "steward",
		Usage:           "keep etcd recoverable",
		UsageText:       "steward COMMAND [flags] [arguments]",
		Description:     command.Wrapped(description),
		Version:         version.Get().Version,
		Reader:          stdin,
		Writer:          stdout,
		ErrWriter:       stderr,
		Flags:           command.GlobalFlags(command.AllGroups),
		HideHelpCommand: true,
		ExitErrHandler:  func(*cli.Context, error) {}, // run prints errors and returns the exit code
		Commands: []*cli.Command{
			setupcmd.SetupCommand(),
			command.Group("backup", "take, list, verify, prune, compact, export and copy backups",
				backupcmd.BackupCreateCommand(), backupcmd.BackupKitCommand(), backupcmd.BackupListCommand(), backupcmd.BackupShowCommand(),
				backupcmd.BackupVerifyCommand(), backupcmd.BackupPruneCommand(), backupcmd.BackupCompactCommand(), backupcmd.BackupExportCommand(),
				backupcmd.BackupCopyCommand(), backupcmd.BackupRekeyCommand(), backupcmd.BackupTrustGroup()),
			restoreGroup(),
			drillCommand(), backupcmd.IdentityGroup(),
			command.Group("member", "list, add, join, replace and remove members of a cluster",
				memberListCommand(), memberAddCommand(), memberJoinCommand(), memberReplaceCommand(),
				memberRemoveCommand(), memberPromoteCommand(), memberUpdateCommand(),
				memberMoveLeaderCommand(), memberUpgradeGroup()),
			healthcmd.HealthCommand(),
			healthcmd.FleetCommand(), healthcmd.AuditCommand(),
			tlsGroup(),
			kubecmd.KubeGroup(),
			command.Group("keys", "read keys at any restore point, without restoring anything", keyscmd.KeysGetCommand(),
				keyscmd.KeysHistoryCommand(), keyscmd.KeysDiffCommand()),
			command.Group("plan", "list, resume and roll back multi-host plans", planListCommand(), planShowCommand(),
				planStatusCommand(), planRunCommand(), planRollbackCommand(), planCloseCommand()),
			healthcmd.DoctorCommand(),
			maintaincmd.DefragCommand(),
			maintaincmd.CompactCommand(),
			command.Group("alarm", "list and disarm etcd's alarms", maintaincmd.AlarmListCommand(), maintaincmd.AlarmDisarmCommand()),
			maintaincmd.NospaceCommand(),
			backupcmd.PauseCommand(),
			command.Group("config", "show the configuration of steward and stewardd", setupcmd.ConfigShowCommand()),
			versionCommand(), completionCommand(), completeCommand(), manCommand(),
			survivorEtcdCommand(), survivorCheckCommand(), drillEtcdCommand(),
		},
	}
	command.Equip("", app.Commands)
	return app
}
