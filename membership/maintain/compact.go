package maintain

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// DefaultKeep is how many revisions stay by default: enough for a watcher to be some minutes behind.
const DefaultKeep = 10_000

// CompactRule selects the revision before which history is removed. Revision overrides Keep.
type CompactRule struct {
	Revision int64 // 0: by Keep
	Keep     int64 // how many revisions stay; 0: only the newest
	Recorded int64 // the revision up to which the change log is complete; 0: no store, or an empty log
}

// Compact is the plan of a compaction.
type Compact struct {
	Revision int64 `json:"revision"` // history before it is removed; 0: nothing to do
	Current  int64 `json:"current"`
	// Capped: more would be removed if the change log were further.
	Capped bool `json:"capped,omitempty"`
}

// PlanCompact plans a compaction. It stops at what the change log holds; a given revision beyond that is an
// unmet precondition.
func PlanCompact(v *probe.View, r CompactRule) (Compact, []membership.Gate) {
	gates := common(v, membership.GateClusterOf(v))
	var c Compact
	for _, a := range v.Answering() {
		if a.ClusterID == v.Agreed().ClusterID {
			c.Current = max(c.Current, a.Revision)
		}
	}
	if r.Revision == 0 {
		c.Revision = max(0, c.Current-r.Keep)
		if r.Recorded > 0 && c.Revision > r.Recorded {
			c.Revision, c.Capped = r.Recorded, true
		}
		return c, gates
	}
	c.Revision = r.Revision
	if r.Revision > c.Current {
		gates = append(gates, membership.Gate{
			Rule:     "the revision exists",
			Evidence: fmt.Sprintf("%d was requested, the newest is %d", r.Revision, c.Current),
			Safe:     hint.Plain("pass an existing revision"),
		})
	}
	if r.Recorded > 0 && r.Revision > r.Recorded {
		gates = append(gates, membership.Gate{
			Rule: "the removed history is in the change log",
			Evidence: fmt.Sprintf("it holds everything up to revision %d, and %d was requested: "+
				"the revisions between could never be restored", r.Recorded, r.Revision),
			Safe:  hint.F("wait until stewardd has recorded it ({steward backup list}), or pass an older revision"),
			Force: true,
		})
	}
	return c, gates
}

// compactLimit is how long to wait for a compaction. etcd finishes it in any case.
const compactLimit = 10 * time.Minute

// Compact removes history, and waits until the members report the space as free. It reports false if that
// history was removed before.
func (c *Cluster) Compact(ctx context.Context, v *probe.View, revision int64) (done bool, err error) {
	done, err = c.requestCompaction(ctx, v, revision)
	if done {
		_, err = c.awaitCompacted(ctx)
	}
	return done, err
}

// requestCompaction returns when the voters that answer have removed the history from their files.
func (c *Cluster) requestCompaction(ctx context.Context, v *probe.View, revision int64) (bool, error) {
	conn, err := c.dialVoter(ctx, v)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }()
	c.say("removing the history before revision %d", revision)
	conn.Limit = compactLimit
	_, err = pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: true})
	switch {
	case err == nil:
		c.awaitVoters(ctx, v, revision)
		return true, nil
	case errors.Is(err, rpctypes.ErrCompacted):
		return false, nil
	}
	err = fmt.Errorf("compact up to revision %d: %w", revision, err)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fail.Hint(err, "etcd continues by itself; run the same command later")
	}
	return false, err
}

// awaitVoters repeats a compaction on each voter. Each removes history at its own pace, and refuses the
// repetition only when it has finished. Any other failure merely leaves that member's size too high.
func (c *Cluster) awaitVoters(ctx context.Context, v *probe.View, revision int64) {
	for _, a := range v.Answering() {
		if a.Learner || !a.Quorum || a.ClusterID != v.Agreed().ClusterID {
			continue
		}
		conn, err := probe.Dial(ctx, c.Access, v, a.MemberID)
		if err != nil {
			continue
		}
		conn.Limit = compactLimit
		_, _ = pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: true})
		_ = conn.Close()
	}
}

var errShrinking = errors.New("the data in use still shrink")

// settledAfter is how many writes in a row must free nothing. etcd counts the pages that a commit has freed
// after the next one, or after the one that follows it if a read was still open.
const settledAfter = 2

// awaitCompacted waits, for a minute at most, until the data in use shrink no more. An idle cluster needs
// writes for that.
func (c *Cluster) awaitCompacted(ctx context.Context) (*probe.View, error) {
	var last int64 = math.MaxInt64
	unchanged := 0
	v, err := c.await(ctx, time.Second, func(v *probe.View) error {
		before := last
		last = 0
		for _, a := range v.Answering() {
			last += a.DBInUse
		}
		unchanged++
		if last < before {
			unchanged = 0
		}
		if unchanged == settledAfter {
			return nil
		}
		_, _ = c.Writable(ctx, v) // a refusal only leaves the sizes too high
		return errShrinking
	})
	if errors.Is(err, errShrinking) {
		err = nil
	}
	return v, err
}
