// Package maintain does what an etcd cluster needs beside changes of its members: rolling defragmentation,
// compaction, alarms, and recovery from a full database.
//
// Pure functions plan from a view (internal/probe), and refuse what would endanger data or quorum. Execution
// stops at the first failure, checks the cluster's health before each step, and can be repeated after an
// interruption at any moment. At most one member is defragmented at a time, and only history and free pages
// are removed. The caller takes the backup, and says which disks it can see ([FreeSpace]).
package maintain

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// Cluster is the cluster that is maintained.
type Cluster struct {
	Access probe.Access
	Say    func(line string) // receives progress; may be nil
	Space  func() FreeSpace  // asked before each member; nil: no disk can be seen
	// MoveLeader moves the leadership away from a member, to the best other voter.
	MoveLeader func(ctx context.Context, from uint64) error
}

func (c *Cluster) space() FreeSpace {
	if c.Space == nil {
		return nil
	}
	return c.Space()
}

func (c *Cluster) say(format string, a ...any) {
	if c.Say != nil {
		c.Say(fmt.Sprintf(format, a...))
	}
}

const (
	surveyLimit = 10 * time.Second
	hashLimit   = 2 * time.Minute
	callLimit   = 10 * time.Second
	healthWait  = 60 * time.Second // after each step
	healthEvery = 500 * time.Millisecond
)

func (c *Cluster) survey(ctx context.Context, o probe.Options) (*probe.View, error) {
	limit := surveyLimit
	if o.Hash {
		limit += hashLimit
		o.HashTimeout = hashLimit
	}
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	v, err := probe.Look(bounded, c.Access, o)
	if err != nil {
		return nil, err
	}
	return v, context.Cause(ctx)
}

// Look returns the view from which the plans of this package are made: the members' status and quotas.
func (c *Cluster) Look(ctx context.Context) (*probe.View, error) {
	return c.survey(ctx, probe.Options{Metrics: true})
}

// await surveys the cluster until problem returns nil. After a minute it returns the last problem.
func (c *Cluster) await(ctx context.Context, every time.Duration,
	problem func(*probe.View) error,
) (v *probe.View, err error) {
	err = wait.Retry{Every: every, Limit: healthWait}.Do(ctx, func() (final bool, err error) {
		if v, err = c.Look(ctx); err != nil {
			return true, err
		}
		return false, problem(v)
	})
	return v, err
}

// dialVoter connects to the leader, or else to any voter that has a quorum.
func (c *Cluster) dialVoter(ctx context.Context, v *probe.View) (*probe.Conn, error) {
	ours, err := v.OneCluster()
	if err != nil {
		return nil, err
	}
	err = errors.New("no voter that answers has a quorum")
	leader := v.Agreed().Leader
	for _, leads := range []bool{true, false} {
		for _, a := range ours {
			if leads != (a.MemberID == leader) || !leads && (a.Learner || !a.Quorum) {
				continue
			}
			var conn *probe.Conn
			if conn, err = probe.Dial(ctx, c.Access, v, a.MemberID); err == nil {
				conn.Limit = callLimit
				return conn, nil
			}
		}
	}
	return nil, err
}
