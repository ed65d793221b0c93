package act

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/quorum"
)

// attempts is a loop in which each attempt begins with a survey:
//
//	for range a.each(ctx) { … }
//	return a.err
type attempts struct {
	*client
	what   string // is attempted
	limit  time.Duration
	survey func(context.Context) (*membership.Cluster, error)
	told   time.Time

	cluster *membership.Cluster // as it is now
	err     error               // why the last attempt did not suffice; nil if the next survey will tell
}

func (c *client) retry(what string, limit time.Duration,
	survey func(context.Context) (*membership.Cluster, error),
) *attempts {
	return &attempts{client: c, what: what, limit: limit, survey: survey}
}

// each yields the number of each attempt, from 1, whose survey returns a cluster. It ends if the limit has
// passed, if ctx has ended, or if the survey refuses the cluster.
func (a *attempts) each(ctx context.Context) iter.Seq[int] {
	return func(yield func(int) bool) {
		begun, round := time.Now(), 0
		// The limit ends only failed attempts: after a successful request, the next survey must confirm it.
		_, a.err = wait.Until(ctx, a.pace.Poll, wait.Forever, func() (bool, error) {
			if a.cluster, a.err = a.survey(ctx); a.cluster != nil {
				if round++; a.err != nil || !yield(round) {
					return true, a.err
				}
			}
			switch {
			case a.err == nil || ctx.Err() != nil:
			case a.limit <= 0:
				return true, a.err
			case time.Since(begun) > a.limit:
				return true, fail.Hint(fmt.Errorf("%s: gave up after %v: %w", a.what, a.limit, a.err),
					fail.AdviceOf(a.err))
			case time.Since(a.told) > wait.ReportEvery:
				a.say("%s: %v", a.what, a.err)
				a.told = time.Now()
			}
			return false, context.Cause(ctx)
		})
	}
}

// remove removes a member once the others can do without it and it does not lead. It reports whether a retry
// is pointless.
func (a *attempts) remove(ctx context.Context, id membership.ID) bool {
	if a.err = a.cluster.Allow(quorum.Step{Kind: quorum.Remove, ID: uint64(id)}); a.err != nil {
		return false
	}
	if a.err = a.cluster.CheckCaughtUp(id); a.err != nil {
		return false
	}
	if a.cluster.Leader == id && len(a.cluster.Members) > 1 {
		if _, a.err = a.moveLeader(ctx, a.cluster, id, 0); a.err == nil {
			a.err = errors.New("it was the leader until now")
		}
		return false
	}
	_, a.err = a.voters(a.cluster).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: uint64(id)})
	return final(a.err, rpctypes.ErrMemberNotFound)
}
