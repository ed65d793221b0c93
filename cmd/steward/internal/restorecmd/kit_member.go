package restorecmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/recovery"
)

// RestoreKitOfMember is `steward restore kit` as a part of `steward member add`, `replace` and `join`.
func RestoreKitOfMember(ctx context.Context, s *command.Session, r recovery.Replacement) (bool, error) {
	return nodeOf(s).RestoreReplaced(ctx, r)
}
