package snapshot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/probe"
)

// slowestLink, in bytes a second, bounds how long a member that trickles can delay a backup.
const slowestLink = 4 << 20

// CompareOptions choose the members that a snapshot is compared with.
type CompareOptions struct {
	// Others are asked in this order, one at a time. The first that agrees ends the comparison, unless
	// another has differed or All is set.
	Others []Member
	All    bool
	// Spool has the directory, the stall timeout and the callbacks.
	Spool SpoolOptions
}

// Compare compares the snapshot of m with those of other members. A member that hashes its own data applies
// no writes meanwhile, but one that sends a snapshot does. Only outlines are spooled, never a raw copy.
//
// The result is nil unless another member was compared. The error says why members were not, and can come
// with a result.
func (s *Spool) Compare(ctx context.Context, c Cluster, m Member, o CompareOptions,
) (found *probe.Comparison, skipped error) {
	spools := map[uint64]*Spool{m.ID: s}
	compact := s.CompactRevision
	for _, other := range o.Others {
		theirs, err := s.outlineOf(ctx, c, other, o.Spool)
		if err != nil {
			skipped = errors.Join(skipped, fmt.Errorf("%s: %w", other.Name, err))
			continue
		}
		defer func() { _ = theirs.Close() }() // a later member may have compacted further
		spools[other.ID], compact = theirs, max(compact, theirs.CompactRevision)
		sums, err := hashAll(ctx, spools, s.Revision, compact)
		if err != nil {
			delete(spools, other.ID)
			skipped = errors.Join(skipped, fmt.Errorf("%s: %w", other.Name, err))
			continue
		}
		found = &probe.Comparison{
			Cluster: m.ClusterID.String(), At: time.Now().UTC(),
			Revision: int64(s.Revision), Compact: int64(compact), Sums: sums,
		}
		if !o.All && !found.Differs() {
			break
		}
	}
	return found, skipped
}

// outlineOf returns the outline of another member's snapshot that has the revision of s.
func (s *Spool) outlineOf(ctx context.Context, c Cluster, m Member, o SpoolOptions) (*Spool, error) {
	limit := max(o.StallTimeout, defaultStall) + time.Duration(s.Size/slowestLink)*time.Second
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/4) // the backup is still to be stored
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit,
		fmt.Errorf("not received within %v", limit.Round(time.Second)))
	defer cancel()
	// The survey's linearizable read lets a member that lags catch up.
	c.Endpoints, c.Others, c.Local = []string{m.Endpoint}, nil, true
	if _, err := c.Look(ctx); err != nil {
		return nil, err
	}
	theirs, err := streamFromMember(ctx, c, m, SpoolOptions{
		Dir: o.Dir, StallTimeout: o.StallTimeout, Progress: o.Progress, LimitLifted: o.LimitLifted,
		Unsealed: true, Outline: true,
	})
	if err == nil && (theirs.Revision < s.Revision || theirs.CompactRevision > s.Revision) {
		return nil, errors.Join(fmt.Errorf("it has revisions %d to %d, and not %d", theirs.CompactRevision,
			theirs.Revision, s.Revision), theirs.Close())
	}
	return theirs, err
}

func hashAll(ctx context.Context, spools map[uint64]*Spool, at, compact object.Revision,
) (map[string]uint32, error) {
	sums := map[string]uint32{}
	for id, s := range spools {
		if err := s.readHistory(func(f dbfile.History) (err error) {
			sums[probe.HexID(id)], err = f.HashKV(ctx, at, compact)
			return err
		}); err != nil {
			return nil, err
		}
	}
	return sums, nil
}
