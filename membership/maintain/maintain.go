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
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/quorum"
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

// common returns the gates that every change wants open: a cluster that agrees, and can commit.
func common(v *probe.View, c membership.GateCluster) (all []membership.Gate) {
	if len(c.Members) == 0 {
		return []membership.Gate{{
			Rule: "the members are known", Evidence: "no member returned a member list",
			Safe: hint.F("{steward health}; with authentication: --user root --password-file FILE"),
		}}
	}
	if !v.Agreed().Quorum {
		all = append(all, noQuorum)
	}
	return slices.Concat(all, c.Agreement(), c.Alarms("CORRUPT"))
}

var noQuorum = membership.Gate{
	Rule: "the cluster has a quorum", Evidence: "no linearizable read succeeded",
	Safe: hint.F("bring members back first: {steward health}"),
}

// GatesOfDefrag returns the preconditions of a rolling defragmentation that are not met.
func GatesOfDefrag(v *probe.View, d Defrag, r FreeSpace) []membership.Gate {
	c := membership.GateClusterOf(v)
	all := slices.Concat(common(v, c), c.Answering(), c.Applied())
	if s := v.Votes(); !d.Single && !d.Idle && s.Tolerates() < 1 {
		all = append(all, membership.Gate{
			Rule:     "the cluster keeps its quorum without the member that is defragmented",
			Evidence: s.String(), Force: true, Fix: membership.FixAddMember,
			Safe: hint.F("have three healthy voters: {steward member add NAME PEER_URL}"),
		})
	}
	return slices.Concat(all, r.Narrow(v, d), transferring(v, c))
}

// transferring wants no member to receive the whole database during a defragmentation, which can corrupt it
// in some versions (etcd pulls 20650, 20653).
func transferring(v *probe.View, c membership.GateCluster) []membership.Gate {
	var old, receiving []string
	for _, a := range v.Answering() {
		if quorum.Before(a.Version, 23, 5) {
			old = append(old, v.Agreed().NameOf(a.MemberID)+" "+a.Version)
		}
	}
	for _, m := range c.Members {
		// When a learner last received the database is unknown. Where that is harmless, one that has caught
		// up does not matter.
		if c.Behind(m.Answer) > 0 || m.Learner && (len(old) > 0 || m.Answer == nil) {
			receiving = append(receiving, m.Name)
		}
	}
	if len(receiving) == 0 {
		return nil
	}
	g := membership.Gate{
		Rule: "no member receives the whole database", Force: len(old) == 0,
		Evidence: strings.Join(receiving, ", ") + " may: a learner, or far behind the leader",
		Safe:     hint.Plain("wait until it has caught up, and promote or remove the learner first"),
	}
	if len(old) > 0 {
		g.Evidence += "; a defragmentation meanwhile can corrupt " + strings.Join(old, ", ") +
			" (fixed in 3.5.23 and 3.6.5, etcd pull 20650)"
	}
	return []membership.Gate{g}
}
