package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
)

// Rule selects the members that are worth a defragmentation.
type Rule struct {
	All bool
	// MinSize (bytes) and MinFree (share of the file, 0 to 1) must both be reached; 0 is the default.
	MinSize int64
	MinFree float64
	// QuotaShare is the share of the quota above which a member is defragmented if anything is free; 0 is the
	// default.
	QuotaShare float64
}

// The defaults of a rule: those of OpenShift's operator, and the share of the quota at which one should act.
const (
	DefaultMinSize    = 100 << 20
	DefaultMinFree    = 0.45
	DefaultQuotaShare = 0.80
)

// Step is the defragmentation of one member.
type Step struct {
	Member   uint64        `json:"-"`
	ID       string        `json:"id"`
	Name     string        `json:"name"`
	Endpoint string        `json:"endpoint"`
	Leader   bool          `json:"leader"` // another member leads first
	Size     int64         `json:"size"`
	InUse    int64         `json:"in_use"`
	Quota    int64         `json:"quota,omitempty"`
	Why      string        `json:"why"`
	Limit    time.Duration `json:"-"` // how long to wait for it
}

// Left is a member that is not defragmented.
type Left struct {
	Name string `json:"name"`
	Why  string `json:"why"`
}

// Defrag is the plan of a rolling defragmentation.
type Defrag struct {
	Steps []Step `json:"steps"`
	Left  []Left `json:"left,omitempty"`
	// Single: the cluster has one voter, and does not answer meanwhile.
	Single bool `json:"single_member"`
	// Idle: writes are refused anyway, so a member that does not answer costs nothing.
	Idle bool `json:"idle,omitempty"`
	// MovesLeader: the last member leads, and another one can.
	MovesLeader bool `json:"moves_leader"`
}

// PlanDefrag plans followers first, those with the most free space before the others, and the leader last.
func PlanDefrag(v *probe.View, r Rule) Defrag {
	r.MinSize, r.MinFree = cmp.Or(r.MinSize, DefaultMinSize), cmp.Or(r.MinFree, DefaultMinFree)
	r.QuotaShare = cmp.Or(r.QuotaShare, DefaultQuotaShare)
	agreed := v.Agreed()
	var d Defrag
	voters := 0
	for _, m := range agreed.Members {
		if !m.Learner {
			voters++
		}
		name, a, why, worth := agreed.NameOf(m.ID), v.ByID(m.ID), "", false
		switch {
		case a == nil || a.ClusterID != agreed.ClusterID:
			why = "it does not answer"
		case m.Learner:
			why = "it is a learner"
		default:
			why, worth = r.isWorth(a)
		}
		if !worth {
			d.Left = append(d.Left, Left{name, why})
			continue
		}
		d.Steps = append(d.Steps, Step{
			Member: m.ID, ID: fmt.Sprintf("%016x", m.ID), Name: name, Endpoint: a.Endpoint,
			Leader: m.ID == agreed.Leader,
			Size:   a.DBSize, InUse: a.DBInUse, Quota: a.Quota, Why: why, Limit: limitOf(a.DBInUse),
		})
	}
	slices.SortStableFunc(d.Steps, func(a, b Step) int {
		if a.Leader != b.Leader {
			return map[bool]int{true: 1, false: -1}[a.Leader]
		}
		return cmp.Compare(b.Size-b.InUse, a.Size-a.InUse)
	})
	d.Single = voters == 1
	d.MovesLeader = voters > 1 && len(d.Steps) > 0 && d.Steps[len(d.Steps)-1].Leader
	return d
}

// isWorth reports whether a member is worth a defragmentation, and why.
func (r Rule) isWorth(a *probe.Answer) (string, bool) {
	free, share := FreeShare(a), 0.0
	if a.Quota > 0 {
		share = float64(a.DBSize) / float64(a.Quota)
	}
	text := fmt.Sprintf("%.0f %% of %s free", free*100, term.Bytes(a.DBSize))
	switch {
	case r.All || a.DBSize >= r.MinSize && free >= r.MinFree:
		return text, true
	case share > r.QuotaShare && a.DBSize > a.DBInUse:
		return fmt.Sprintf("%s, at %.0f %% of its quota", text, share*100), true
	case a.DBSize < r.MinSize:
		return fmt.Sprintf("%s, less than %s", term.Bytes(a.DBSize), term.Bytes(r.MinSize)), false
	}
	return fmt.Sprintf("%s, less than %.0f %%", text, r.MinFree*100), false
}

// FreeShare returns which part of a member's database file is free, from 0 to 1.
func FreeShare(a *probe.Answer) float64 {
	if a.DBSize <= 0 || a.DBInUse < 0 || a.DBInUse > a.DBSize {
		return 0
	}
	return 1 - float64(a.DBInUse)/float64(a.DBSize)
}

// limitOf returns how long to wait for a defragmentation, which copies the data in use. The member finishes
// it in any case.
func limitOf(inUse int64) time.Duration {
	const perSecond = 50 << 20
	return 30*time.Second + time.Duration(max(0, inUse)/perSecond)*time.Second
}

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
			gates := membership.KnownGates(GatesOfDefrag(v, d, nil), o.Known)
			_, err := membership.PassGates(gates, o.Force, nil)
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

// FreeSpace is how many bytes are free on the disk of each member's database, by member ID. It lacks the
// members whose disk cannot be seen from here.
type FreeSpace map[uint64]int64

// spaceFor returns how many bytes a defragmentation needs: it writes the data in use to a second file before
// the first is removed.
func spaceFor(inUse int64) int64 { return inUse + inUse/10 }

// Narrow wants space for the second file. Without it, etcd would stop halfway and keep the old file; but the
// disk would be full, and the next entry of the log would end etcd.
func (f FreeSpace) Narrow(v *probe.View, d Defrag) (all []membership.Gate) {
	for _, s := range d.Steps {
		free, seen := f[s.Member]
		a := v.ByID(s.Member)
		if !seen || a == nil || free >= spaceFor(a.DBInUse) {
			continue
		}
		all = append(all, membership.Gate{
			Rule: "the disk has space for the data in use and 10 % more", Member: s.Member,
			Evidence: fmt.Sprintf("%s has %s free for %s", s.Name, term.Bytes(free), term.Bytes(a.DBInUse)),
			Safe:     hint.Plain("free space on that disk first"),
		})
	}
	return all
}

// Unseen returns the names of the members whose disk cannot be seen from here.
func (f FreeSpace) Unseen(d Defrag) (names []string) {
	for _, s := range d.Steps {
		if _, seen := f[s.Member]; !seen {
			names = append(names, s.Name)
		}
	}
	return names
}
