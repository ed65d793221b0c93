package pod

import (
	"cmp"
	"context"
	"errors"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/steward/internal/examiner"
)

// A sound cluster must come up without its store, so the first answer has a short limit.
const (
	reachLimit = 5 * time.Second
	storeLimit = 30 * time.Second
)

// readStore also fails if the facts are incomplete, since no person would see a warning.
func (m *member) readStore(ctx context.Context, s *sight) error {
	session, err := m.session()
	if err != nil {
		return err
	}
	ctx, cancel := m.etcd.within(ctx, storeLimit)
	defer cancel()
	facts := examiner.Store(ctx, session, examiner.FirstOnly)
	s.HasBackups, s.StoreURL = facts.HasBackups, session.Config.Store
	if facts.Incomplete != "" {
		return errors.New(facts.Incomplete)
	}
	if facts.Err != nil {
		return facts.Err
	}
	if facts.Point != nil {
		identities, unread := session.Identities()
		s.unopened = cmp.Or(unread, facts.Point.NeedIdentity(identities))
		s.Recorded, err = facts.Recorded(ctx)
	}
	if err == nil {
		s.Store = facts.Store
	}
	return err
}

// readClusters asks only which clusters were replaced. Without an answer, the member goes on as if none was.
func (m *member) readClusters(ctx context.Context, s *sight) {
	session, err := m.session()
	if err != nil || session.Config.Store == "" {
		return
	}
	reaching, cancel := m.etcd.within(ctx, reachLimit)
	defer cancel()
	r, err := copies.Within(reaching, session.Repository)
	if err == nil {
		reading, cancel := m.etcd.within(ctx, storeLimit)
		defer cancel()
		s.Store.Clusters, err = copies.Within(reading, func(ctx context.Context) (timeline.Clusters, error) {
			return examiner.Clusters(ctx, r)
		})
	}
	if err != nil && ctx.Err() == nil {
		m.warn("the store cannot tell whether this cluster was replaced", errors.New(causeOf(err)))
	}
}
