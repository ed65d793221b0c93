package maintain

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
)

// DefaultPause is the pause between two members.
const DefaultPause = 30 * time.Second

// Options are the options of [Cluster.Defrag] and [Cluster.Free].
type Options struct {
	Pause time.Duration     // between two members
	Force string            // the reason for which preconditions are overridden; "" overrides none
	Known []membership.Gate // those that were not met when it was given: it overrides no others
}

// Done is the result for one member.
type Done struct {
	Name    string  `json:"name"`
	Before  int64   `json:"size_before"`
	After   int64   `json:"size_after"`
	Seconds float64 `json:"seconds"`
}

// Defrag executes a plan, one member at a time, and stops at the first failure. It surveys the cluster again
// before each member. It always returns what was done.
func (c *Cluster) Defrag(ctx context.Context, d Defrag, o Options) ([]Done, error) {
	var done []Done
	for i, s := range d.Steps {
		if i > 0 && o.Pause > 0 {
			c.say("pausing for %v", o.Pause)
			if err := wait.Sleep(ctx, o.Pause); err != nil {
				return done, err
			}
		}
		// an election or a lag is temporary
		v, err := c.await(ctx, healthEvery, func(v *probe.View) error {
			_, err := membership.PassGates(membership.KnownGates(GatesOfDefrag(v, d, nil), o.Known), o.Force, nil)
			return err
		})
		if err == nil { // a full disk is not
			_, err = membership.PassGates(c.space().Narrow(v, Defrag{Steps: d.Steps[i : i+1]}), "", nil)
		}
		if err != nil {
			return done, fmt.Errorf("before %s: %w", s.Name, err)
		}
		if !d.Single && v.Agreed().Leader == s.Member {
			if err := c.MoveLeader(ctx, s.Member); err != nil {
				return done, fmt.Errorf("move the leader away from %s: %w", s.Name, err)
			}
		}
		one, err := c.defragOne(ctx, v, s)
		if err != nil {
			return done, err
		}
		done = append(done, one)
		c.say("%s, %d of %d: %s before, %s after, in %.1f s", one.Name, i+1, len(d.Steps),
			term.Bytes(one.Before), term.Bytes(one.After), one.Seconds)
		if _, err := c.await(ctx, healthEvery, func(v *probe.View) error {
			return unhealthy(v, s.Member)
		}); err != nil {
			return done, fail.Hint(fmt.Errorf("after %s: %w", s.Name, err), hint.F("{steward health}"))
		}
	}
	return done, nil
}

// defragOne defragments one member, which does not respond meanwhile. It finishes even if this program stops
// waiting.
func (c *Cluster) defragOne(ctx context.Context, v *probe.View, s Step) (Done, error) {
	before := v.ByID(s.Member)
	if before == nil {
		return Done{}, fmt.Errorf("%s does not answer", s.Name)
	}
	conn, err := probe.Dial(ctx, c.Access, v, s.Member)
	if err != nil {
		return Done{}, fmt.Errorf("defragment %s: %w", s.Name, err)
	}
	defer func() { _ = conn.Close() }()
	c.say("defragmenting %s (%s, %s in use); it does not respond for up to %v", s.Name,
		term.Bytes(before.DBSize), term.Bytes(before.DBInUse), s.Limit.Round(time.Second))
	begun := time.Now()
	conn.Limit = s.Limit
	if _, err := pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{}); err != nil {
		err = fmt.Errorf("defragment %s: %w", s.Name, err)
		if errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return Done{}, fail.Hint(err, hint.F(
				"%s continues by itself: wait until {steward health} shows it healthy, then run the same command", s.Name))
		}
		return Done{}, err
	}
	out := Done{Name: s.Name, Before: before.DBSize, Seconds: time.Since(begun).Seconds()}
	conn.Limit = callLimit
	st, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return Done{}, fmt.Errorf("check %s after its defragmentation: %w", s.Name, err)
	}
	out.After = st.GetDbSize()
	return out, nil
}

// unhealthy returns what a member lacks to be healthy, or nil.
func unhealthy(v *probe.View, id uint64) error {
	a, agreed := v.ByID(id), v.Agreed()
	switch {
	case a == nil:
		return errors.New("it does not answer")
	case a.Leader == 0 || a.Leader != agreed.Leader:
		return errors.New("it does not follow the leader")
	case !a.Quorum:
		return errors.New("it answers no linearizable read")
	case a.Unapplied() >= membership.MaxLag:
		return fmt.Errorf("it has %d committed entries to apply", a.Unapplied())
	}
	return nil
}
