package membercmd

import (
	"etcd-steward/cmd/steward/internal/command"
)

// Command returns `steward member`. The unattended commands are built on `steward recover`.
func Command(unattended ...*command.Spec) *command.Spec {
	return &command.Spec{
		Name: "member", Summary: "list, add, join, replace and remove members of a cluster",
		Commands: append([]*command.Spec{
			memberListCommand(), addCommand(), joinCommand(), replaceCommand(), removeCommand(),
			promoteCommand(), updateCommand(), moveLeaderCommand(), upgradeCommand(), enableAuthCommand(),
		}, unattended...),
	}
}

// changeGroups are the shared flags of every command that plans a change of members.
const changeGroups = command.Changing | command.Spool | command.State | command.DryRun
