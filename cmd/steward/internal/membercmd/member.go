package membercmd

import "etcd-steward/cmd/steward/internal/command"

// Command returns `steward member`. The unattended commands are built on `steward recover`, and so on this
// package.
func Command(kit KitRestorer, unattended ...*command.Spec) *command.Spec {
	return &command.Spec{
		Name: "member", Summary: "list, add, join, replace and remove members of a cluster",
		Commands: append([]*command.Spec{
			memberListCommand(), addCommand(kit), joinCommand(kit), replaceCommand(kit), removeCommand(),
			promoteCommand(), updateCommand(), moveLeaderCommand(), upgradeCommand(), enableAuthCommand(),
		}, unattended...),
	}
}
