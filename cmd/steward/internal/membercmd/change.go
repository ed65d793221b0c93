package membercmd

import (
	"context"
	"net"
	"time"

	"etcd-steward/cmd/internal/checkup"
	"etcd-steward/cmd/internal/status"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/uptime"
	"etcd-steward/membership"
	"etcd-steward/membership/act"
	"etcd-steward/membership/operate"
)

// changeGroups are the shared flags of every command that plans a change of members.
const changeGroups = command.Changing | command.Spool | command.State | command.DryRun

const lookupTimeout = 5 * time.Second

// changeOptions are those of every such command.
type changeOptions struct {
	force  string
	noWait bool
}

func (o *changeOptions) flags(own ...*command.Flag) []*command.Flag {
	return append(own, plancmd.ForceFlag(&o.force))
}

func (o *changeOptions) noWaitFlag() *command.Flag {
	return command.Bool(&o.noWait, "no-wait", "leave the plan open for the new machine, and resume it later")
}

// changeMembers plans a change, asks, and executes this machine's part of it.
func (o *changeOptions) changeMembers(ctx context.Context, s *command.Session, op host.Operation,
	draft func(membership.Origin) (plan.Plan, error),
) error {
	m, err := newChange(ctx, s, op, o.force)
	if err != nil {
		return err
	}
	d, err := draft(m.origin)
	if err != nil {
		return err
	}
	p, err := plan.New(d)
	if err != nil {
		return err
	}
	return m.Propose(ctx, p, changeKind{}, m.site.Actions(), func(r *plan.Runner) error {
		return m.carryOut(ctx, r, p, o.noWait)
	})
}

// change is a command that changes the members of a cluster.
type change struct {
	*plancmd.Plans
	site   *act.Site
	origin membership.Origin
}

// newChange surveys the cluster. It needs a store, which holds the plan and the backup before the change.
func newChange(ctx context.Context, s *command.Session, op host.Operation, force string) (*change, error) {
	all, err := plancmd.Open(ctx, s)
	if err != nil {
		return nil, err
	}
	if _, err := s.Config.Recipients(); err != nil { // before a person is asked
		return nil, err
	}
	site, err := s.Site()
	if err != nil {
		return nil, err
	}
	if err := site.Host.Machine.Refuse(op); err != nil {
		return nil, err
	}
	v, err := probe.Settled(ctx, site.Access,
		probe.Options{Hash: true, HashTimeout: plancmd.HashTimeout, Metrics: op == host.Replace})
	if err != nil {
		return nil, err
	}
	origin := membership.Origin{
		View: v, At: uptime.Now(), Host: command.Hostname(), Force: force,
		Like: site.Host.Like(v), Place: command.RestorePlace(s, site.Host.Machine),
		Lookup: func(name string) ([]string, error) {
			ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
			defer cancel()
			return net.DefaultResolver.LookupHost(ctx, name)
		},
	}
	if cl, err := s.Cluster(); err == nil {
		known := status.Ask(ctx, s.Config.Listen).Cluster(cl.Name)
		origin.LedSince = checkup.LeaderAge(known, v, time.Now())
	}
	return &change{all, site, origin}, nil
}

// carryOut prints the commands for the other machines of an open plan, and executes the operator's part.
func (m *change) carryOut(ctx context.Context, r *plan.Runner, p *plan.Plan, noWait bool) error {
	b, err := membership.BasisOf(*p)
	if err != nil {
		return err
	}
	c := &operate.Change{Plan: p, Basis: b, Runner: r, Site: m.site, Say: m.Note}
	var lines []hint.Text
	for _, line := range c.Invitations() {
		lines = append(lines, hint.Parse(line))
	}
	if err := m.Invite(r, p, lines...); err != nil {
		return err
	}
	if noWait {
		m.Note("the plan is open; to resume it here: %s",
			hint.F("{steward plan run %s --party %s}", p.ID, membership.Operator))
	} else if err := c.Run(ctx); err != nil {
		return err
	}
	return m.ShowStatus(ctx, p.ID)
}
