package cluster

import (
	"context"

	"etcd-steward/internal/plan"
)

// These actions run on machines that may have no etcd yet. A rollback keeps the kit, whose etcd stays held.

func (s *Site) announceRecipient(_ context.Context, t *plan.Task) error {
	recipient, err := s.Keys.Recipient()
	t.Output = recipient
	return err
}

func (s *Site) shareKits(ctx context.Context, t *plan.Task) error {
	var recipients []string
	for _, name := range t.Step.After {
		var one string
		if known, err := t.Result(name, &one); err != nil {
			return err
		} else if known { // else the plan continues without that machine
			recipients = append(recipients, one)
		}
	}
	return s.Keys.ShareWith(ctx, recipients)
}

func (s *Site) installKit(ctx context.Context, t *plan.Task) error {
	b, err := BasisOf(t.Plan)
	if _, offered := b.Kits[t.Step.Party]; err != nil || !offered {
		return err
	}
	return s.InstallKit(ctx, b.Kits[t.Step.Party])
}
