package source

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
)

// chooseDespiteRevocation lets a person choose where a revocation excludes data of the point. A command that
// only reads says so, and goes on. --yes is no answer.
func (src *Source) chooseDespiteRevocation(ctx context.Context, r *repo.Repo) error {
	s := src.session
	for {
		err := point.CheckRevoked(ctx, src.Repo, src.Point, point.Options{Identities: s.TypedIdentities})
		open, isOpen := errors.AsType[*point.RevokedError](err)
		switch {
		case !isOpen:
			return err
		case s.Flags.DryRun, !src.putsBack && src.use != Restoring && src.use != Applying:
			s.Warn("%v", open)
			return nil
		case !s.Interactive() || s.Flags.Yes:
			return err
		}
		s.Note("A revocation needs a decision: %s.", open.Cause)
		choices := slices.DeleteFunc([]*point.Choice{open.Without, open.With},
			func(c *point.Choice) bool { return c == nil })
		for i, c := range choices {
			s.Note("  %d) %s: %s", i+1, c.Label, c.State)
		}
		n, err := s.Pick(ctx, "Restore which point?", 1, len(choices))
		if err != nil {
			return err
		}
		chosen, policy := choices[n-1], r.Trust()
		chosen.Point.Without = src.Point.Without
		src.Point = chosen.Point
		switch {
		case chosen == open.Without: // another revocation may apply to that point
		case open.IsVerified:
			policy.AllowUnsigned = trust.OnlyRevoked
			if err = s.Give(&s.Flags.AllowUnsigned, trust.OnlyRevoked); err == nil {
				src.inventory, err = timeline.TakeInventory(ctx, r) // the last listing has left those objects out
			}
			if err != nil {
				return err
			}
			src.Repo = src.inventory.Repo
		default:
			policy.IgnoreUnverified = true
			return s.Give(&s.Flags.IgnoreUnverified, "true")
		}
	}
}
