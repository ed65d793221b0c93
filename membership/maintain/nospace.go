package maintain

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// Nospace is the plan of the recovery from a full database.
type Nospace struct {
	// Needed is false if no NOSPACE alarm is raised: then writes are only tried.
	Needed  bool    `json:"needed"`
	Alarms  []Alarm `json:"alarms"`
	Compact Compact `json:"compact"`
	Defrag  Defrag  `json:"defrag"`
	Sizes   []Size  `json:"sizes"`
}

// Size is the size of a member's database.
type Size struct {
	Name  string `json:"name"`
	Size  int64  `json:"size"`
	InUse int64  `json:"in_use"`
	Quota int64  `json:"quota,omitempty"` // 0: unknown
}

// Sizes returns the sizes of the members that answer.
func Sizes(v *probe.View) (all []Size) {
	agreed := v.Agreed()
	for _, m := range agreed.Members {
		if a := v.ByID(m.ID); a != nil {
			all = append(all, Size{agreed.NameOf(m.ID), a.DBSize, a.DBInUse, a.Quota})
		}
	}
	return all
}

// PlanNospace plans to remove all history that the change log holds, as nothing is written meanwhile and
// watchers have seen everything, and then to defragment every member.
func PlanNospace(v *probe.View, recorded int64) (Nospace, []membership.Gate) {
	n := Nospace{Alarms: nospaceAlarms(v), Sizes: Sizes(v)}
	n.Needed = len(n.Alarms) > 0
	n.Compact, _ = PlanCompact(v, CompactRule{Recorded: recorded})
	n.Defrag = PlanDefrag(v, Rule{All: true})
	n.Defrag.Idle = n.Needed
	if !n.Needed {
		return n, common(v, membership.GateClusterOf(v))
	}
	return n, GatesOfDefrag(v, n.Defrag, nil) // Defrag checks the disks, once history is removed
}

func nospaceAlarms(v *probe.View) []Alarm {
	return slices.DeleteFunc(Alarms(v), func(a Alarm) bool { return a.Kind != "NOSPACE" })
}

// Freed is the result of [Cluster.Free].
type Freed struct {
	Compacted int64  `json:"compacted_revision,omitempty"`
	Members   []Done `json:"members"`
	Sizes     []Size `json:"sizes"`
	Writable  bool   `json:"writable"`
	// Full are the largest prefixes, if the data in use are near the quota.
	Full     []Prefix `json:"largest_prefixes,omitempty"`
	FullText string   `json:"full,omitempty"`
}

// inUseShare is the share of the quota above which only less data or a larger quota help.
const inUseShare = 0.8

const raiseQuota = "raise --quota-backend-bytes of every member, one after the other"

// Free compacts, defragments, disarms the alarm once there is space, and proves that writes are accepted. It
// can be repeated after an interruption at any moment: what is done costs little to repeat, and the alarm
// comes last.
func (c *Cluster) Free(ctx context.Context, n Nospace, o Options) (out Freed, err error) {
	out.Members = []Done{}
	v, err := c.Look(ctx)
	if err != nil {
		return out, err
	}
	if n.Needed {
		if v, err = c.shrink(ctx, v, n, o, &out); err != nil {
			return out, err
		}
		alarms := nospaceAlarms(v)
		if _, err := membership.PassGates(GatesOfDisarm(v, alarms), "", nil); err != nil {
			c.explainFull(ctx, v, &out)
			return out, fail.New(fail.Wanting, err, n.moreSpace()) // no refusal: all but this is done
		}
		if err := c.Disarm(ctx, v, alarms); err != nil {
			return out, err
		}
	}
	return out, c.proveWritable(ctx, &out)
}

// moreSpace returns what frees space if [Cluster.Free] did not.
func (n Nospace) moreSpace() hint.Text {
	if n.Compact.Capped {
		return hint.F("history after revision %d was kept for the change log: wait until stewardd has recorded it, or: {steward compact --revision %d --force REASON}; then: {steward nospace}",
			n.Compact.Revision, n.Compact.Current)
	}
	return hint.F("delete keys that are not needed, or %s; then: {steward nospace}", raiseQuota)
}

// shrink compacts and defragments.
func (c *Cluster) shrink(ctx context.Context, v *probe.View, n Nospace, o Options,
	out *Freed,
) (*probe.View, error) {
	if n.Compact.Revision > 0 {
		done, err := c.requestCompaction(ctx, v, n.Compact.Revision)
		if err != nil {
			return nil, err
		}
		out.Compacted = n.Compact.Revision
		c.say("history before revision %d %s", n.Compact.Revision,
			map[bool]string{true: "removed", false: "was removed before"}[done])
	}
	v, err := c.awaitCompacted(ctx)
	if err != nil {
		return nil, err
	}
	d := PlanDefrag(v, Rule{All: true})
	d.Idle = true
	if out.Members, err = c.Defrag(ctx, d, o); err != nil {
		return nil, err
	}
	v, err = c.Look(ctx)
	if err == nil {
		out.Sizes = Sizes(v)
	}
	return v, err
}

// proveWritable checks that writes are accepted and that the alarm stays disarmed: without space, etcd raises
// it again.
func (c *Cluster) proveWritable(ctx context.Context, out *Freed) error {
	v, err := c.Look(ctx)
	if err != nil {
		return err
	}
	if out.Writable, err = c.Writable(ctx, v); err != nil {
		return err
	}
	if v, err = c.Look(ctx); err != nil {
		return err
	}
	out.Sizes = Sizes(v)
	c.explainFull(ctx, v, out)
	if !out.Writable || len(nospaceAlarms(v)) > 0 {
		out.Writable = false
		return fail.Hint(errors.New("the cluster still refuses writes for lack of space"),
			hint.F("%s, then: {steward nospace}", raiseQuota))
	}
	return nil
}

// explainFull adds the largest prefixes to the result if the data in use fill the database. Its own failure
// is only reported.
func (c *Cluster) explainFull(ctx context.Context, v *probe.View, out *Freed) {
	for _, s := range Sizes(v) {
		if s.Quota <= 0 || float64(s.InUse) < inUseShare*float64(s.Quota) {
			continue
		}
		out.FullText = fmt.Sprintf(
			"the data in use take %s of %s's quota of %s: delete keys that are not needed, or "+
				raiseQuota+" (etcd recommends 8 GiB at most)",
			term.Bytes(s.InUse), s.Name, term.Bytes(s.Quota))
		out.Full = c.Prefixes(ctx, v)
		return
	}
}

// proofTTL is how long the lease lives if it is not revoked, in seconds.
const proofTTL = 60

// Writable reports whether the cluster accepts writes; false means that etcd refused for lack of space. It
// grants a lease and revokes it: leases take the way of puts through the log and are refused with them
// (etcd's capped applier and quota check), but create no key and no revision.
func (c *Cluster) Writable(ctx context.Context, v *probe.View) (bool, error) {
	conn, err := c.dialVoter(ctx, v)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }()
	leases := pb.NewLeaseClient(conn)
	granted, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: proofTTL})
	if errors.Is(err, rpctypes.ErrNoSpace) {
		return false, nil
	}
	if err == nil {
		_, err = leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: granted.GetID()})
	}
	if err != nil {
		return false, fmt.Errorf("prove that writes are accepted: %w", err)
	}
	return true, nil
}
