package tlscmd

import (
	"context"
	"errors"
	"slices"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/rollout"
)

// run joins the open plan of the command's kind, or makes one.
func (o *rolloutOptions) run(ctx context.Context, s *command.Session) error {
	all, err := plancmd.Open(ctx, s)
	if err != nil {
		return err
	}
	id := s.Arg(0)
	if id == "" {
		if id, err = all.OpenOf(ctx, o.name); err != nil {
			return err
		}
	}
	if id == "" {
		return o.beginRollout(ctx, all)
	}
	if err := plancmd.CheckID(id, o.name); err != nil {
		return err
	}
	return o.joinRollout(ctx, all, id)
}

func (o *rolloutOptions) joinRollout(ctx context.Context, all *plancmd.Plans, id string) error {
	if all.Flags.DryRun {
		p, err := all.Store.Load(ctx, id)
		if err != nil {
			return err
		}
		return all.Answer(p, func(page *term.Page) {
			plancmd.PrintPlan(page, p, &o.kind)
			page.Line(command.NotAuthenticated)
		})
	}
	j, err := plancmd.Join(ctx, all.Session, id, o.join, &o.kind)
	if err != nil {
		return err
	}
	b, err := rollout.BasisOf(j.Plan)
	if err != nil {
		return err
	}
	if err := o.checkSame(j, b); err != nil {
		return err
	}
	party, err := o.kind.Party(j)
	if err != nil {
		return err
	}
	if party == b.Signer && j.State.Phase == plan.Open && len(j.State.Parties) < len(j.Plan.Parties()) {
		if err := inviteToRollout(all, j.Runner, j.Plan, party); err != nil {
			return err
		}
	}
	return o.kind.Run(ctx, j, party)
}

// beginRollout makes a plan, asks, opens it, and executes this machine's part.
func (o *rolloutOptions) beginRollout(ctx context.Context, all *plancmd.Plans) error {
	p, party, err := o.draftRollout(ctx, all.Session)
	// This machine's files alone would also pass a rotation that was abandoned halfway.
	if errors.Is(err, certs.ErrRotated) && all.LastDone(ctx, o.name) != nil {
		return plancmd.AnswerReached(all.Session, "the certificates are from that CA already")
	}
	if err != nil {
		return err
	}
	if p == nil {
		return all.Answer(map[string]bool{"enabled": true, "reached": true},
			func(page *term.Page) {
				page.Line("mutual TLS is enabled already; see %s", hint.F("{steward tls check}"))
			})
	}
	return all.Propose(ctx, p, &o.kind, nil, func(r *plan.Runner) error {
		if err := inviteToRollout(all, r, p, party); err != nil {
			return err
		}
		return o.kind.runPart(ctx, all, r, p, party)
	})
}

// draftRollout returns a plan that this machine can execute as party; nil if there is nothing to do.
func (o *rolloutOptions) draftRollout(ctx context.Context, s *command.Session,
) (p *plan.Plan, party string, err error) {
	site, err := o.kind.newSite(s)
	if err != nil {
		return nil, "", err
	}
	if _, err := o.planOptions(s.Call, nil); err != nil { // before any request
		return nil, "", err
	}
	v, err := site.Survey(ctx, o.unverified,
		probe.Options{Hash: true, HashTimeout: plancmd.HashTimeout, Metrics: true})
	if err != nil {
		return nil, "", err
	}
	c, err := membership.Read(v)
	if err != nil || o.name == rollout.Enable && site.Enabled(ctx, c) {
		return nil, "", err
	}
	members := rollout.MembersOf(c, v)
	if o.name != rollout.Enable && !slices.ContainsFunc(members, rollout.Member.HasTLS) {
		return nil, "", fail.Refused(errors.New("the cluster does not use TLS"), hint.F("{steward tls enable}"))
	}
	opts, err := o.planOptions(s.Call, members)
	if err != nil {
		return nil, "", err
	}
	if err := checkClocks(v); err != nil {
		return nil, "", err
	}
	ca, err := o.kind.ca.load(ctx, s, !s.Given(&o.kind.csrDir) && !s.Flags.DryRun)
	if err != nil {
		return nil, "", err
	}
	opts.Signer = rollout.PartyOf(site.Control.Machine, c.ID, members, opts.APIServers)
	if opts.Signer == membership.Operator {
		s.Note("no member was detected here, so this machine only signs (%s)", hint.F("{steward config show}"))
	}
	origin := membership.Origin{View: v, Host: command.Hostname(), Force: o.force}
	if p, err = rollout.New(origin, o.name, ca, opts); err != nil {
		return nil, "", err
	}
	return p, opts.Signer, site.Check(p, opts.Signer)
}

func inviteToRollout(all *plancmd.Plans, r *plan.Runner, p *plan.Plan, own string) error {
	others := slices.DeleteFunc(p.Parties(), func(party string) bool { return party == own })
	if len(others) == 0 {
		return nil
	}
	slices.Sort(others)
	return all.Invite(r, p, hint.F("on %s: %s", strings.Join(others, ", "), joinHint(p)))
}
