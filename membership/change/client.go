package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/quorum"
)

// client asks the members of a cluster.
type client struct {
	access probe.Access
	pace   Pace
	say    func(format string, a ...any)
}

const (
	callLimit = 5 * time.Second
	hashLimit = 30 * time.Second // each member reads its whole database
)

// look returns the cluster as it is now.
func (c *client) look(ctx context.Context) (*membership.Cluster, error) {
	return c.lookFor(ctx, probe.Options{})
}

func (c *client) lookFor(ctx context.Context, o probe.Options) (*membership.Cluster, error) {
	v, err := probe.Look(ctx, c.access, o)
	if err != nil {
		return nil, err
	}
	return membership.Read(v)
}

// recipients are members to which a request is sent, one after the other, until one decides. An answer may be
// lost, so the caller checks whether a change was made before it repeats the request.
type recipients struct {
	grpc.ClientConnInterface // nil: there are no streams

	access  probe.Access
	members []membership.Member
}

// Invoke implements [grpc.ClientConnInterface].
func (r recipients) Invoke(ctx context.Context, method string, request, reply any,
	opts ...grpc.CallOption,
) error {
	err := fail.New(fail.Failed, errors.New("no voter follows the leader"), hint.F("{steward health}"))
	for _, m := range r.members {
		if m.Answer == nil {
			err = fail.New(fail.Failed, fmt.Errorf("%s does not answer from here", m.Short()),
				"run this on a machine that can reach it")
			continue
		}
		var conn *probe.Conn
		if conn, err = probe.DialURL(ctx, r.access, m.Answer.Endpoint, 0); err == nil {
			conn.Limit = callLimit
			err = conn.Invoke(ctx, method, request, reply, opts...)
			_ = conn.Close()
		}
		if err == nil || decided(err) {
			break
		}
	}
	return err
}

// voters returns the service that changes members, at any voter that follows the leader.
func (c *client) voters(in *membership.Cluster) pb.ClusterClient {
	return pb.NewClusterClient(recipients{access: c.access, members: slices.DeleteFunc(
		slices.Clone(in.Members), func(m membership.Member) bool { return m.Learner || !in.Up(m) })})
}

// leaderFirst is voters for a request that followers forward. Before 3.5.28 and 3.6.6, they drop its user.
func (c *client) leaderFirst(in *membership.Cluster) pb.ClusterClient {
	if leader, _ := in.Member(in.Leader); leader.Answer != nil {
		return pb.NewClusterClient(recipients{access: c.access, members: []membership.Member{leader}})
	}
	return c.voters(in)
}

// maintenance returns the maintenance service of one member.
func (c *client) maintenance(of membership.Member) pb.MaintenanceClient {
	return pb.NewMaintenanceClient(recipients{access: c.access, members: []membership.Member{of}})
}

func isAny(err error, of ...error) bool {
	return slices.ContainsFunc(of, func(e error) bool { return errors.Is(err, e) })
}

// decided reports whether etcd refused, as every member would.
func decided(err error) bool {
	return isAny(err, rpctypes.ErrPermissionDenied, rpctypes.ErrUserEmpty, rpctypes.ErrAuthFailed,
		rpctypes.ErrUnhealthy, rpctypes.ErrMemberNotEnoughStarted, rpctypes.ErrTooManyLearners,
		rpctypes.ErrPeerURLExist, rpctypes.ErrMemberExist, rpctypes.ErrMemberNotFound,
		rpctypes.ErrMemberLearnerNotReady, rpctypes.ErrMemberNotLearner, rpctypes.ErrMemberBadURLs)
}

// final reports whether a retry is pointless. etcd wants its members connected for some seconds, and may have
// lost its leader just now. done is the refusal of a change that was made before, and whose answer was lost:
// the next survey shows it.
func final(err error, done ...error) bool {
	return decided(err) && !isAny(err, append(done, rpctypes.ErrUnhealthy, rpctypes.ErrMemberNotEnoughStarted,
		rpctypes.ErrMemberLearnerNotReady)...)
}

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
