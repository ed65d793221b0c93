package change

import (
	"context"
	"errors"
	"fmt"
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
//	for a.next(ctx) { … }
//	return a.err
//
// Unlike with [wait.Retry], the attempt is no callback, so the stack of a request stays short.
type attempts struct {
	*client
	what        string // is attempted
	limit       time.Duration
	survey      func(context.Context) (*membership.Cluster, error)
	begun, told time.Time

	cluster *membership.Cluster // as it is now
	err     error               // why the last attempt did not suffice; nil if the next survey will tell
}

func (c *client) retry(what string, limit time.Duration,
	survey func(context.Context) (*membership.Cluster, error),
) *attempts {
	return &attempts{client: c, what: what, limit: limit, survey: survey}
}

// next pauses and surveys the cluster, again if the survey returns no cluster. It returns false if the limit
// has passed, if ctx has ended, or if the survey refuses the cluster.
func (a *attempts) next(ctx context.Context) bool {
	for {
		switch {
		case a.begun.IsZero():
			a.begun = time.Now()
		case ctx.Err() != nil:
			a.err = context.Cause(ctx)
			return false
		case a.err != nil && time.Since(a.begun) > a.limit:
			if a.limit > 0 {
				a.err = fail.Hint(fmt.Errorf("%s: gave up after %v: %w", a.what, a.limit, a.err),
					fail.AdviceOf(a.err))
			}
			return false
		default:
			if a.err != nil && time.Since(a.told) > wait.ReportEvery {
				a.say("%s: %v", a.what, a.err)
				a.told = time.Now()
			}
			if a.err = wait.Sleep(ctx, a.pace.Poll); a.err != nil {
				return false
			}
		}
		if a.cluster, a.err = a.survey(ctx); a.cluster != nil {
			return a.err == nil
		}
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
