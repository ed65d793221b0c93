// Package app assembles the commands of steward, and adds completion and the man page.
package app

import (
	"context"
	"os"
	"slices"
	"syscall"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/backupcmd"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/healthcmd"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/cmd/steward/internal/membercmd"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/cmd/steward/internal/recovercmd"
	"etcd-steward/cmd/steward/internal/restorecmd"
	"etcd-steward/cmd/steward/internal/setupcmd"
	"etcd-steward/cmd/steward/internal/tlscmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/term"
	"etcd-steward/internal/version"
)

// Options are what a test can replace.
type Options struct {
	session.Env
	// Kinds are further kinds of plan.
	Kinds []plans.Kind
}

// Defaults returns the options of the real program.
func Defaults() Options {
	return Options{Env: session.Env{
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
	kinds := append([]plans.Kind{
		members.Kind{},
		membercmd.UpgradeKind(),
		tlscmd.Kind(),
		restorecmd.Kind(),
	}, o.Kinds...)
	root := rootCommand(slices.Concat(
		forTask("for everyday use",
			setupcmd.Setup(), healthcmd.Health(), backupcmd.Backup(),
			recovercmd.Command(), restorecmd.Command(), kubecmd.Command()),
		forTask("to read backups, and to rehearse a restore",
			keyscmd.Command(), restorecmd.Drill(), backupcmd.Identity()),
		forTask("to maintain the cluster",
			membercmd.Command(recovercmd.Heal(), recovercmd.Start()),
			tlscmd.Command(), plancmd.Command(kinds...), backupcmd.Pause(),
			membercmd.Defrag(), membercmd.Compact(), membercmd.Alarm(), membercmd.Nospace()),
		forTask("to investigate",
			healthcmd.Doctor(), healthcmd.Fleet(), healthcmd.Audit(), setupcmd.Config(), versionCommand()),
	)...)
	root.Commands = append(root.Commands, completionCommand(), completeCommand(o), manCommand(o))
	root.Commands = append(root.Commands, restorecmd.Children()...)
	root.Commands = append(root.Commands, recovercmd.Agent())
	return command.NewTree(root, o.Env)
}

// firstSteps is what the program prints without a command.
const firstSteps = `steward - keep etcd recoverable

COMMANDS:
   steward setup          start scheduled backups on this master
   steward health         check cluster and backups, and say what to do next
   steward backup list    show what can be restored
   steward recover        repair a broken cluster, or restore a dead one
   steward member list    show the members, before you replace one
   steward identity new   begin a first backup of any etcd, without root

All commands: steward --help
One command:  steward COMMAND --help
`

// forTask puts commands below one heading of the help.
func forTask(task string, commands ...*command.Spec) []*command.Spec {
	for _, c := range commands {
		c.Task = task
	}
	return commands
}

func rootCommand(commands ...*command.Spec) *command.Spec {
	var showVersion bool
	return &command.Spec{
		Name: "steward", Summary: "keep etcd recoverable",
		Help: `At 3 a.m. with a dead control plane, as root on a master:
   steward recover            (if you start etcd yourself: restore data-dir)

--help-all adds the shared flags and the exit codes.`,
		Details: `stewardd takes backups on schedule. steward lists, verifies and restores them, takes one now,
and changes members.

A first backup of any etcd, without root; each command prints the next one:
   steward identity new

Flags may stand anywhere. Their defaults come from /etc/steward/steward.yaml,
then from what runs on this machine;
` + "`steward config show`" + ` prints all values and their sources.

Exit codes:
   0    done and verified
   1    failed
   2    wrong usage
   3    a check found problems
   4    refused as unsafe
   130  interrupted
   141  the output was closed

Results go to standard output, everything else to standard error.`,
		Flags:    []*command.Flag{command.Bool(&showVersion, "version", "print the version").Alias("v")},
		Uses:     command.Reading | command.Changing,
		Commands: commands,
		RunBare: func(_ context.Context, c *command.Call) error {
			text := firstSteps
			if showVersion {
				text = "steward version " + version.Get().Version + "\n"
			}
			return c.Print(text)
		},
	}
}

func versionCommand() *command.Spec {
	return &command.Spec{
		Name:    "version",
		Summary: "print the version",
		RunBare: func(_ context.Context, c *command.Call) error {
			v := version.Get()
			return c.Answer(v, func(p *term.Page) { p.Line("%s", v) })
		},
	}
}
