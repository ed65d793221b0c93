package healthcmd

import (
	"context"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/probe"
)

// thoroughTimeout is for a survey that a repair follows. There, a slow store must not look like none.
const thoroughTimeout = 30 * time.Second

// Examine returns what `steward health` judges, as the members that access leads to show it. With freshHash,
// they hash all their data.
func Examine(ctx context.Context, s *command.Session, access probe.Access, freshHash bool,
) (health.Input, error) {
	k, _ := newCheckup(s) // a machine without certificates has no access of its own
	if k == nil {
		_, err := s.Cluster()
		return health.Input{}, err
	}
	k.Access = access
	limit := thoroughTimeout
	if freshHash {
		limit = freshHashTimeout
	}
	surveying, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	compare := probe.Options{Hash: true, Harmless: !freshHash, HashTimeout: limit}
	in, err := k.Examine(surveying, checkup.Options{Store: true, Peers: true, Compare: compare})
	if err == nil {
		examineMachine(ctx, s, k, &in)
	}
	return in, err
}
