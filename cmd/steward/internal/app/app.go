// Package app assembles the commands of steward, and adds completion and the man page.
package app

import (
	"context"
	"os"
	"slices"
	"syscall"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/backupcmd"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/healthcmd"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/cmd/steward/internal/membercmd"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/cmd/steward/internal/recovercmd"
	"etcd-steward/cmd/steward/internal/recovercmd/heal"
	"etcd-steward/cmd/steward/internal/recovercmd/pod"
	"etcd-steward/cmd/steward/internal/restorecmd"
	"etcd-steward/cmd/steward/internal/setupcmd"
	"etcd-steward/cmd/steward/internal/tlscmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
)

// Options are what a test can replace.
type Options struct {
	command.Env
	// Kinds are further kinds of plan.
	Kinds []plancmd.Kind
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
	ctx, stop := plaintext.Watch(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	return Tree(o).Run(ctx, args...)
}

// Tree returns all commands, for one run.
func Tree(o Options) *command.Tree {
	kinds := append([]plancmd.Kind{
		membercmd.ChangeKind(),
		membercmd.UpgradeKind(),
		tlscmd.Kind(),
		restorecmd.Kind(),
	}, o.Kinds...)
	root := rootCommand(slices.Concat(
		forTask("for everyday use",
			setupcmd.Setup(), healthcmd.Health(), backupcmd.Backup(),
			recovercmd.Command(o.runStep), restorecmd.Command(), kubecmd.Command()),
		forTask("to read backups, and to rehearse a restore",
			keyscmd.Command(), restorecmd.Drill(), backupcmd.Identity()),
		forTask("to maintain the cluster",
			membercmd.Command(restorecmd.RestoreKitOfMember, heal.Command(o.runStep), pod.Command(o.runStep)),
			tlscmd.Command(), plancmd.Command(kinds...), backupcmd.Pause(),
			membercmd.DefragCommand(), membercmd.CompactCommand(), membercmd.AlarmCommand(), membercmd.NospaceCommand()),
		forTask("to investigate",
			healthcmd.Doctor(), healthcmd.Fleet(), healthcmd.Audit(), setupcmd.Config(), versionCommand()),
	)...)
	root.Commands = append(root.Commands, completionCommand(), completeCommand(o), manCommand(o))
	root.Commands = append(root.Commands, restorecmd.Children()...)
	root.Commands = append(root.Commands, recovercmd.Agent(o.runStep))
	return command.NewTree(root, o.Env)
}

// runStep executes a command line as a step of another command, whose tree is in use.
func (o Options) runStep(ctx context.Context, env command.Env, args []string) error {
	o.Env = env
	c, err := Tree(o).Parse(args...)
	if err != nil {
		return err
	}
	return c.Execute(ctx)
}
