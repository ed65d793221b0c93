package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"etcd-steward/cmd/steward/internal/backupcmd"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/healthcmd"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/cmd/steward/internal/maintaincmd"
	"etcd-steward/cmd/steward/internal/setupcmd"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
)

// Options are what a test can replace.
type Options struct {
	command.Env
}

// Defaults returns the options of the real program.
func Defaults() Options {
	return Options{Env: command.Env{
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		Sources: config.Options{Path: config.DefaultPath},
	}}
}

// Run executes a command line, without the program's name, and returns the exit code.
func Run(o Options, args []string) fail.Code {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	// The first signal requests an orderly end. The second one kills.
	defer context.AfterFunc(ctx, stop)()
	return Tree(o).Run(ctx, args...)
}

// Tree returns all commands, for one run.
func Tree(o Options) *command.Tree {
	return command.NewTree(rootCommand(
		setupcmd.Setup(),

		backupcmd.Backup(),

		command.Old(restoreGroup()),

		command.Old(drillCommand()),

		backupcmd.Identity(),

		command.Old(command.Group("member", "list, add, join, replace and remove members of a cluster",
			memberListCommand(), memberAddCommand(), memberJoinCommand(), memberReplaceCommand(),
			memberRemoveCommand(), memberPromoteCommand(), memberUpdateCommand(),
			memberMoveLeaderCommand(), memberUpgradeGroup())),

		command.Old(healthcmd.HealthCommand()),

		command.Old(healthcmd.FleetCommand()),

		command.Old(healthcmd.AuditCommand()),

		command.Old(tlsGroup()),

		kubecmd.Command(),

		keyscmd.Command(),

		command.Old(command.Group("plan", "list, resume and roll back multi-host plans", planListCommand(), planShowCommand(),
			planStatusCommand(), planRunCommand(), planRollbackCommand(), planCloseCommand())),

		command.Old(healthcmd.DoctorCommand()),

		command.Old(maintaincmd.DefragCommand()),

		command.Old(maintaincmd.CompactCommand()),

		command.Old(command.Group("alarm", "list and disarm etcd's alarms", maintaincmd.AlarmListCommand(), maintaincmd.AlarmDisarmCommand())),

		command.Old(maintaincmd.NospaceCommand()),

		backupcmd.Pause(),

		setupcmd.Config(),

		versionCommand(),

		completionCommand(),

		completeCommand(o),

		manCommand(o),

		command.Old(survivorEtcdCommand()),

		command.Old(survivorCheckCommand()),

		command.Old(drillEtcdCommand()),
	), o.Env)
}
