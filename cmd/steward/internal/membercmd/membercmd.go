// Package membercmd has the commands of `steward member`, and their two kinds of plan: changes of members,
// and upgrades.
package membercmd

import (
	"etcd-steward/cmd/steward/internal/command"
)

// Command returns `steward member`.
func Command(kit KitRestorer) *command.Spec {
	return &command.Spec{
		Name: "member", Summary: "list, add, join, replace and remove members of a cluster",
		Commands: []*command.Spec{
			listCommand(), addCommand(kit), joinCommand(kit), replaceCommand(kit), removeCommand(),
			promoteCommand(), updateCommand(), moveLeaderCommand(), upgradeCommand(),
		},
	}
}
