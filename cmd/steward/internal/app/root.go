package app

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/version"
)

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
