package main

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/checkup"
	"etcd-steward/cmd/internal/status"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/uptime"
	"etcd-steward/membership"
	"etcd-steward/membership/act"
	"etcd-steward/membership/operate"
)

// changeFlags are those of every command that plans a change of members.
func changeFlags(own ...cli.Flag) []cli.Flag {
	return append(own, command.TextFlag("force", "override soft preconditions, recording `REASON` in the plan"),
		command.BoolFlag("dry-run", "print the plan and change nothing"), command.SpoolFlag(), command.StateFlag())
}

// change is a command that changes the members of a cluster.
type change struct {
	*plans
	site   *act.Site
	origin membership.Origin
}

const (
	hashTimeout   = 30 * time.Second // of the comparison of data before a change is planned
	lookupTimeout = 5 * time.Second
)

// newChange surveys the cluster. It needs a store, which holds the plan and the backup before the change.
func newChange(ctx context.Context, s *command.Session, op host.Operation) (*change, error) {
	all, err := openPlans(ctx, s)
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
		probe.Options{Hash: true, HashTimeout: hashTimeout, Metrics: op == host.Replace})
	if err != nil {
		return nil, err
	}
	origin := membership.Origin{
		View: v, At: uptime.Now(), Host: command.Hostname(), Force: s.String("force"),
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

// changeMembers returns the action of a command that plans a change and executes it.
func changeMembers(
	op host.Operation, draft func(context.Context, *change) (plan.Plan, error),
) cli.ActionFunc {
	return command.Configured(func(ctx context.Context, s *command.Session) error {
		m, err := newChange(ctx, s, op)
		if err != nil {
			return err
		}
		d, err := draft(ctx, m)
		if err != nil {
			return err
		}
		return m.carryOut(ctx, d)
	})
}

// carryOut shows the planned change, asks, and executes this machine's part of it. The commands for the other
// machines are printed.
func (m *change) carryOut(ctx context.Context, draft plan.Plan) error {
	p, err := plan.New(draft)
	if err != nil {
		return err
	}
	show := func(page *term.Page) { planPage(page, p) }
	if m.Bool("dry-run") {
		return m.Answer(p, show)
	}
	if err := m.Preview(show); err != nil {
		return err
	}
	if err := m.Confirm(ctx, strings.ToUpper(p.Title[:1])+p.Title[1:]+"?"); err != nil {
		return err
	}
	r, err := m.store.Runner(ctx, p, m.site.Actions())
	if err != nil {
		return err
	}
	if err := r.Open(ctx, p); err != nil {
		return err
	}
	b, err := membership.BasisOf(*p)
	if err != nil {
		return err
	}
	c := &operate.Change{Plan: p, Basis: b, Runner: r, Site: m.site, Say: m.Note}
	if err := m.invite(r, p, c.Invitations()); err != nil {
		return err
	}
	if m.Bool("no-wait") {
		m.Note("the plan is open; to resume it here: steward plan run %s --party %s", p.ID,
			membership.Operator)
	} else if err := c.Run(ctx); err != nil {
		return err
	}
	return m.showStatus(ctx, p.ID)
}
