package restorecmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/planner"
)

// RestoreKitOfMember is `steward restore kit` as a part of `steward member add`, `replace` and `join`.
func RestoreKitOfMember(ctx context.Context, s *command.Session, r planner.Replacement) (bool, error) {
	return nodeOf(s).RestoreReplaced(ctx, r)
}
