package pod

import (
	"cmp"
	"context"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/examiner"
)

// readStore also fails if the facts are incomplete, since no person would see a warning.
func (m *member) readStore(ctx context.Context, p *incident.Pod) error {
	s, err := m.session()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeLimit)
	defer cancel()
	facts := examiner.Store(ctx, s, examiner.FirstOnly)
	p.HasBackups = facts.HasBackups
	err = cmp.Or(facts.Err, facts.Incomplete)
	if err == nil {
		p.Store = facts.Store
	}
	return err
}
