package pruning

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// ErrOtherHost is in the refusals of CheckHost.
var ErrOtherHost = errors.New("only the host in prune.host prunes")

// CheckHost refuses unless a host may prune. Without conditional writes no lease keeps two prunes apart, and
// each could remove what the other keeps. A person must then name one host.
func CheckHost(ctx context.Context, r *repo.Repo, cl *config.Cluster, host string) error {
	switch named := cl.Prune.Host; {
	case named != "" && !strings.EqualFold(named, host):
		return fail.Refused(fmt.Errorf("%w: that is %q, and this is %q", ErrOtherHost, named, host),
			hint.F("prune there, or correct prune.host: {steward config show}"))
	case named != "", !store.AbilitiesOf(r.Store()).MayIgnoreConditions:
		return nil
	}
	can, err := store.Probe(ctx, r.Store(), object.CoordinationPrefix+"probe")
	switch {
	case errors.Is(err, store.Unavailable), errors.Is(err, store.Unreachable):
		return fmt.Errorf("test the store: %w", err)
	case can.Unconditional():
		return fail.Refused(fmt.Errorf("%s has no conditional writes, so %w", r.Store(), ErrOtherHost),
			nameOneHost())
	}
	return nil // a store that is too full for the test must still be pruned
}

// nameOneHost suggests no name: if each machine suggested its own, several would prune.
func nameOneHost() hint.Text {
	return hint.F("choose one host, set `%s` for the cluster with that same name on all hosts, and reload stewardd (docs/backup/stores.md)",
		"prune: {host: NAME}")
}
