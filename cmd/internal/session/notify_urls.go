package session

import (
	"context"

	"etcd-steward/cmd/internal/setup"
)

// FindURLs is [setup.FindURLs] for this machine. Without an identity, it finds none.
func FindURLs(ctx context.Context, s *Session, predecessor string) (map[string][]byte, error) {
	ids, err := s.Identities()
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	r, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}
	var members []string
	if e, err := s.Machine().Etcd(s.EtcdName()); err == nil {
		for name := range e.InitialCluster() {
			members = append(members, name)
		}
	}
	return setup.FindURLs(ctx, r, ids, predecessor, members)
}
