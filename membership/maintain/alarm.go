package maintain

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// Alarm is an alarm that is raised.
type Alarm struct {
	Member uint64 `json:"-"`
	ID     string `json:"member_id"` // of the member, in hex; zeros if unknown
	Name   string `json:"member"`
	Kind   string `json:"kind"` // NOSPACE, CORRUPT
	// Gone: the member was removed. Its alarm still holds for the whole cluster (etcd issue 14379).
	Gone bool `json:"gone"`
}

// Alarms returns the alarms that any member reports.
func Alarms(v *probe.View) []Alarm {
	agreed := v.Agreed()
	out := []Alarm{}
	for _, a := range v.Answering() {
		if a.ClusterID != agreed.ClusterID {
			continue
		}
		for _, al := range a.Alarms {
			_, known := agreed.Member(al.Member)
			x := Alarm{
				Member: al.Member, ID: fmt.Sprintf("%016x", al.Member), Name: agreed.NameOf(al.Member),
				Kind: al.Kind, Gone: !known && al.Member != 0 && len(agreed.Members) > 0,
			}
			if !slices.Contains(out, x) {
				out = append(out, x)
			}
		}
	}
	slices.SortFunc(out, func(a, b Alarm) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name),
			cmp.Compare(a.Member, b.Member))
	})
	return out
}

func hasKind(alarms []Alarm, kind string) bool {
	return slices.ContainsFunc(alarms, func(a Alarm) bool { return a.Kind == kind })
}

// disarmShare is the share of its quota below which a database must be for its NOSPACE alarm to be disarmed:
// above, the next write raises it again.
const disarmShare = 0.9

// GatesOfDisarm returns the preconditions of disarming alarms that are not met. For CORRUPT the view must
// hold hashes.
func GatesOfDisarm(v *probe.View, alarms []Alarm) (all []membership.Gate) {
	// While CORRUPT is raised, etcd refuses the read that would prove a quorum.
	if !v.Agreed().Quorum && (!hasKind(Alarms(v), "CORRUPT") || !v.Votes().CanCommit()) {
		all = append(all, noQuorum)
	}
	if hasKind(alarms, "NOSPACE") {
		all = append(all, belowQuota(v)...)
	}
	if hasKind(alarms, "CORRUPT") {
		all = append(all, membership.GateClusterOf(v).SameData(true)...)
	}
	return all
}

// belowQuota wants every database well below its quota.
func belowQuota(v *probe.View) (all []membership.Gate) {
	for _, s := range Sizes(v) {
		if share := float64(s.Size) / float64(s.Quota); s.Quota > 0 && share >= disarmShare {
			all = append(all, membership.Gate{
				Rule:  fmt.Sprintf("every database is below %.0f %% of its quota", disarmShare*100),
				Force: true,
				Evidence: fmt.Sprintf("%s: %s of %s (%.0f %%), %s in use", s.Name, term.Bytes(s.Size),
					term.Bytes(s.Quota), share*100, term.Bytes(s.InUse)),
				Safe: hint.F("{steward nospace}: without space the next write raises the alarm again"),
			})
		}
	}
	return all
}

// LookForDisarm is [Cluster.Look], with hashes if an alarm says that data are corrupt.
func (c *Cluster) LookForDisarm(ctx context.Context) (*probe.View, error) {
	v, err := c.Look(ctx)
	if err != nil || !hasKind(Alarms(v), "CORRUPT") {
		return v, err
	}
	return c.survey(ctx, probe.Options{Metrics: true, Hash: true})
}

// Disarm disarms alarms.
func (c *Cluster) Disarm(ctx context.Context, v *probe.View, alarms []Alarm) error {
	conn, err := c.dialVoter(ctx, v)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	for _, al := range alarms {
		kind, ok := pb.AlarmType_value[al.Kind]
		if !ok {
			return fmt.Errorf("alarm %s of %s: unknown kind", al.Kind, al.Name)
		}
		req := &pb.AlarmRequest{
			Action: pb.AlarmRequest_DEACTIVATE, MemberID: al.Member, Alarm: pb.AlarmType(kind),
		}
		if _, err := pb.NewMaintenanceClient(conn).Alarm(ctx, req); err != nil {
			return fmt.Errorf("disarm %s of %s: %w", al.Kind, al.Name, err)
		}
		if al.Member == 0 {
			al.Name = "the cluster"
		}
		c.say("disarmed %s of %s", al.Kind, al.Name)
	}
	return nil
}
