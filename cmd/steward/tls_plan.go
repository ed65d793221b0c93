package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/planstore"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
	tlsact "etcd-steward/membership/pki/act"
	"etcd-steward/membership/pki/cadir"
	"etcd-steward/membership/pki/rollout"
)

// rolloutFlags are those of every command that makes or joins a TLS plan.
func rolloutFlags(own ...cli.Flag) []cli.Flag {
	return slices.Concat(caFlags(), own, []cli.Flag{
		validityFlag(),
		command.TextFlag("csr-dir", "write requests for an external CA to `DIR`, and wait for the certificates"),
		command.ListFlag("host", "add the address or DNS `NAME` to every member's certificates"),
		command.ListFlag("api-server", "`HOST` that runs an API server but no member, and takes part"),
		command.TextFlag("force", "override soft preconditions, recording `REASON` in the plan"),
		command.BoolFlag("dry-run", "print the plan and change nothing"),
	}, partyFlags()[2:])
}

// restartFlags are those of the TLS plans that restart members.
func restartFlags() []cli.Flag {
	return append(clientFlags(),
		&cli.DurationFlag{
			Name: "observe", Value: 30 * time.Second,
			Usage: "`DURATION` of the search for clients",
		},
		command.BoolFlag("no-hold", "never delay the packets of clients; some writes may fail"))
}

// rolloutAction joins the open plan of a kind, or makes one.
func rolloutAction(kind string) cli.ActionFunc {
	return command.Configured(func(ctx context.Context, s *command.Session) error {
		if err := command.InferEtcd(s); err != nil {
			return err
		}
		all, err := openPlans(ctx, s)
		if err != nil {
			return err
		}
		id := s.Args().First()
		if id == "" {
			if id, err = openPlanOf(ctx, all, kind); err != nil {
				return err
			}
		}
		if id == "" {
			return beginRollout(ctx, all, kind)
		}
		if !strings.HasPrefix(id, kind+"-") {
			return fail.New(fail.Usage, fmt.Errorf("%q is not a plan of this command", id),
				"steward plan list")
		}
		return joinRollout(ctx, all, id)
	})
}

// openPlanOf returns the unfinished plan of a kind; "" if there is none.
func openPlanOf(ctx context.Context, all *plans, kind string) (string, error) {
	id, err := all.store.Newest(ctx)
	if errors.Is(err, planstore.ErrNoPlan) {
		return "", nil
	}
	if err != nil || !strings.HasPrefix(id, kind+"-") {
		return "", err
	}
	status, err := all.store.Status(ctx, id)
	if err != nil || status.Finished || status.Phase == "" {
		return "", err
	}
	return id, nil
}

func joinRollout(ctx context.Context, all *plans, id string) error {
	if all.Bool("dry-run") {
		p, err := all.store.Load(ctx, id)
		if err != nil {
			return err
		}
		return all.Answer(p, func(page *term.Page) { planPage(page, p); page.Line(command.NotAuthenticated) })
	}
	j, err := joinPlan(ctx, all.Session, id)
	if err != nil {
		return err
	}
	b, err := rollout.BasisOf(j.plan)
	if err != nil {
		return err
	}
	if err := checkSameOptions(j, b); err != nil {
		return err
	}
	party, err := rolloutParty(j.plan)
	if err != nil {
		return err
	}
	if party == b.Signer && j.state.Phase == plan.Open && len(j.state.Parties) < len(j.plan.Parties()) {
		if err := inviteToRollout(all, j.runner, j.plan, party); err != nil {
			return err
		}
	}
	return j.execute(ctx, party)
}

// rolloutParty returns the party of a TLS plan that this machine executes.
func rolloutParty(p *plan.Plan) (string, error) {
	b, err := rollout.BasisOf(p)
	if err != nil {
		return "", err
	}
	party := tlsact.Party(host.Detect("/"), b.ClusterID, b.Members, b.APIServers)
	if len(p.Of(party)) == 0 || party == membership.Operator && p.MadeBy != command.Hostname() {
		return "", fail.Refused(fmt.Errorf("this machine has no part in plan %s", p.ID),
			"run this as root on the machines of "+strings.Join(p.Parties(), ", "))
	}
	return party, nil
}

// rolloutOptions returns the choices in the flags, for a cluster whose members have these peer URLs.
func rolloutOptions(c *command.Call, members []rollout.Member) (o rollout.Options, err error) {
	o = rollout.Options{
		Hosts: c.Words("host"), Observe: c.Duration("observe"), Only: rollout.Side(c.String("only")),
		Unverified: c.Bool("insecure-skip-tls-verify"), NoHold: c.Bool("no-hold"),
	}
	for _, name := range c.Words("api-server") {
		o.APIServers = append(o.APIServers, rollout.HostParty(name))
	}
	for i, name := range o.Hosts {
		if o.Hosts[i], err = pki.ParseHost(name); err != nil {
			return o, c.Usage("--host: %v", err)
		}
	}
	port := c.Int("peer-port")
	switch {
	case !o.Covers(rollout.PeerSide) && !o.Covers(rollout.ClientSide):
		return o, c.Usage("--only %s: want peer or client", o.Only)
	case o.Only == rollout.PeerSide && len(o.APIServers) > 0:
		return o, c.Usage("--api-server cannot be combined with --only peer")
	case o.Observe < 0:
		return o, c.Usage("--observe must not be negative")
	case c.IsSet("csr-dir") && (c.IsSet("validity") || c.IsSet("ca-key")):
		return o, c.Usage("--csr-dir cannot be combined with --validity or --ca-key")
	case c.IsSet("peer-port") && !c.Bool("safe"):
		return o, c.Usage("--peer-port needs --safe")
	case c.IsSet("peer-port"):
		o.PeerPortShift = port - lowestPeerPort(members)
		if o.PeerPortShift == 0 || port < 1 || port > 65535 {
			return o, c.Usage("--peer-port %d: want a free port", port)
		}
	case c.Bool("safe"):
		o.PeerPortShift = 1
	}
	if file := c.String("retire"); file != "" {
		old, err := cadir.Load(file, cadir.Options{NoKey: true})
		if err != nil {
			return o, err
		}
		o.Retire = string(pki.EncodeCertificates(old.Cert))
	}
	o.Validity, err = validity(c)
	return o, err
}

func lowestPeerPort(members []rollout.Member) int {
	lowest := 1 << 16
	for _, m := range members {
		for _, raw := range m.PeerURLs {
			if u, err := url.Parse(raw); err == nil {
				port, _ := strconv.Atoi(u.Port())
				lowest = min(lowest, port)
			}
		}
	}
	return lowest
}

// checkSameOptions refuses flags that differ from those with which an open plan was made.
func checkSameOptions(j *joined, b *rollout.Basis) error {
	o, err := rolloutOptions(j.Call, b.Members)
	if err != nil {
		return err
	}
	for flag, same := range map[string]bool{
		"host": slices.Equal(o.Hosts, b.Hosts), "api-server": slices.Equal(o.APIServers, b.APIServers),
		"observe": o.Observe == b.Observe, "only": o.Only == b.Only, "validity": o.Validity == b.Validity,
		"safe": o.PeerPortShift == b.PeerPortShift, "no-hold": o.NoHold == b.NoHold,
		"insecure-skip-tls-verify": o.Unverified == b.Unverified, "retire": o.Retire == b.Retire,
	} {
		if j.IsSet(flag) && !same {
			return fail.New(fail.Usage, fmt.Errorf("--%s differs from plan %s, which is fixed", flag,
				j.plan.ID),
				"omit the flag, or start over after: steward plan rollback "+j.plan.ID)
		}
	}
	return nil
}

// beginRollout makes a plan, asks, opens it, and executes this machine's part.
func beginRollout(ctx context.Context, all *plans, kind string) error {
	p, party, err := draftRollout(ctx, all.Session, kind)
	if err != nil {
		return err
	}
	if p == nil {
		return all.Answer(map[string]bool{"enabled": true},
			func(page *term.Page) { page.Line("mutual TLS is enabled already; see steward tls check") })
	}
	show := func(page *term.Page) { planPage(page, p) }
	if all.Bool("dry-run") {
		return all.Answer(p, show)
	}
	if err := all.Preview(show); err != nil {
		return err
	}
	if err := all.Confirm(ctx, strings.ToUpper(p.Title[:1])+p.Title[1:]+"?"); err != nil {
		return err
	}
	r, err := all.store.Runner(ctx, p, nil)
	if err != nil {
		return err
	}
	r.Hook = planHook
	if err := r.Open(ctx, p); err != nil {
		return err
	}
	if err := inviteToRollout(all, r, p, party); err != nil {
		return err
	}
	return runRollout(ctx, all, r, p, party)
}

// draftRollout returns a plan that this machine can execute as party; nil if there is nothing to do.
func draftRollout(ctx context.Context, s *command.Session, kind string) (p *plan.Plan, party string, err error) {
	site, err := rolloutSite(s)
	if err != nil {
		return nil, "", err
	}
	if _, err := rolloutOptions(s.Call, nil); err != nil { // before any request
		return nil, "", err
	}
	v, err := site.Survey(ctx, s.Bool("insecure-skip-tls-verify"),
		probe.Options{Hash: true, HashTimeout: hashTimeout, Metrics: true})
	if err != nil {
		return nil, "", err
	}
	c, err := membership.Read(v)
	if err != nil || kind == rollout.Enable && site.Enabled(ctx, c) {
		return nil, "", err
	}
	members := rollout.MembersOf(c, v)
	if kind != rollout.Enable && !slices.ContainsFunc(members, rollout.Member.HasTLS) {
		return nil, "", fail.Refused(errors.New("the cluster does not use TLS"), "steward tls enable")
	}
	opts, err := rolloutOptions(s.Call, members)
	if err != nil {
		return nil, "", err
	}
	if err := checkClocks(v); err != nil {
		return nil, "", err
	}
	ca, err := authority(ctx, s, !s.IsSet("csr-dir") && !s.Bool("dry-run"))
	if err != nil {
		return nil, "", err
	}
	opts.Signer = tlsact.Party(site.Control.Machine, c.ID, members, opts.APIServers)
	if opts.Signer == membership.Operator {
		s.Note("no member was detected here, so this machine only signs (steward config show)")
	}
	origin := membership.Origin{View: v, Host: command.Hostname(), Force: s.String("force")}
	if p, err = rollout.New(origin, kind, ca, opts); err != nil {
		return nil, "", err
	}
	return p, opts.Signer, site.Check(p, opts.Signer)
}

func inviteToRollout(all *plans, r *plan.Runner, p *plan.Plan, own string) error {
	others := slices.DeleteFunc(p.Parties(), func(party string) bool { return party == own })
	if len(others) == 0 {
		return nil
	}
	slices.Sort(others)
	return all.invite(r, p, []string{fmt.Sprintf("on %s: %s", strings.Join(others, ", "), joinCommand(p,
		own))})
}

func joinCommand(p *plan.Plan, _ string) string { return rollout.Command(p.Kind) + " " + p.ID }
