package probe

import (
	"context"
	"time"

	"etcd-steward/internal/wait"
)

const (
	// settleWithin is how long a change of the members or of the leader may take until every member that has
	// a quorum knows it.
	settleWithin = 5 * time.Second
	settlePause  = 200 * time.Millisecond
)

// Settled looks until all members that have a quorum agree, as one may not have applied the latest change
// yet, but for a few seconds at most. It returns the last view even if they still differ.
func Settled(ctx context.Context, a Access, o Options) (*View, error) {
	v, err := Look(ctx, a, o)
	for until := time.Now().Add(settleWithin); err == nil && v.moving() && time.Now().Before(until); {
		if wait.Sleep(ctx, settlePause) != nil {
			break
		}
		// Hashes and metrics are asked for again only once the members agree.
		var lists *View
		if lists, err = Look(ctx, a, Options{GivenOnly: o.GivenOnly}); err == nil && !lists.moving() {
			v, err = Look(ctx, a, o)
		}
	}
	return v, err
}

// moving reports whether a member that has a quorum disagrees with the others of its cluster.
func (v *View) moving() bool {
	for _, d := range v.Agreed().Dissent {
		if a := v.ByID(d.Member); a != nil && a.Quorum && d.About != "cluster" {
			return true
		}
	}
	return false
}
