package tlscmd

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/rollout"
)

// rolloutGroups are the shared flags of every command that makes or joins a TLS plan.
const rolloutGroups = command.Rolling | command.State | command.DryRun

const defaultObserve = 30 * time.Second

// rolloutOptions are those of such a command. The ones for which it declares no flag stay zero.
type rolloutOptions struct {
	name  string // of the plan's kind
	kind  rolloutKind
	join  plans.JoinOptions
	force string

	// These are fixed in the plan.
	hosts, apiServers        []string
	validity, only, retire   string
	observe                  time.Duration
	peerPort                 int
	safe, noHold, unverified bool
}

func (o *rolloutOptions) flags(own ...*command.Flag) []*command.Flag {
	return slices.Concat(caFlags(&o.kind.ca), own, []*command.Flag{
		validityFlag(&o.validity),
		command.String(&o.kind.csrDir, "csr-dir", "`DIR` for an external CA's requests and answers"),
		command.List(&o.hosts, "host", "add this address or DNS `NAME` for every member"),
		command.List(&o.apiServers, "api-server", "include `HOST`, an API server without a member"),
		plancmd.ForceFlag(&o.force), plancmd.CodeFlag(&o.join),
	})
}

// restartFlags is flags for the plans that restart members.
func (o *rolloutOptions) restartFlags(own ...*command.Flag) []*command.Flag {
	clients, _ := o.kind.Flags()
	return o.flags(slices.Concat(own, clients, []*command.Flag{
		command.Duration(&o.observe, "observe", "`DURATION` of the search for clients"),
		command.Bool(&o.noHold, "no-hold", "never delay client packets; some writes may fail"),
	})...)
}

// planOptions returns the choices in the flags, for a cluster whose members have these peer URLs.
func (o *rolloutOptions) planOptions(c *command.Call, members []rollout.Member,
) (opts rollout.Options, err error) {
	opts = rollout.Options{
		Hosts: slices.Clone(o.hosts), Observe: o.observe, Only: rollout.Side(o.only),
		Unverified: o.unverified, NoHold: o.noHold, ExternalCA: c.Given(&o.kind.csrDir),
	}
	for _, name := range o.apiServers {
		opts.APIServers = append(opts.APIServers, rollout.HostParty(name))
	}
	for i, name := range opts.Hosts {
		if opts.Hosts[i], err = pki.ParseHost(name); err != nil {
			return opts, c.Usage("--host: %v", err)
		}
	}
	switch {
	case !opts.Covers(rollout.PeerSide) && !opts.Covers(rollout.ClientSide):
		return opts, c.Usage("--only %s: want peer or client", opts.Only)
	case opts.Only == rollout.PeerSide && len(opts.APIServers) > 0:
		return opts, c.Usage("--api-server cannot be combined with --only peer")
	case opts.Observe < 0:
		return opts, c.Usage("--observe must not be negative")
	case c.Given(&o.kind.csrDir) && (c.Given(&o.validity) || c.Given(&o.kind.ca.Key)):
		return opts, c.Usage("--csr-dir cannot be combined with --validity or --ca-key")
	case c.Given(&o.peerPort) && !o.safe:
		return opts, c.Usage("--peer-port needs --safe")
	case c.Given(&o.peerPort):
		opts.PeerPortShift = o.peerPort - lowestPeerPort(members)
		if opts.PeerPortShift == 0 || o.peerPort < 1 || o.peerPort > 65535 {
			return opts, c.Usage("--peer-port %d: want a free port", o.peerPort)
		}
	case o.safe:
		opts.PeerPortShift = 1
	}
	if o.retire != "" {
		old, err := pki.LoadCA(o.retire, pki.KeyOptions{NoKey: true})
		if err != nil {
			return opts, err
		}
		opts.Retire = string(pki.EncodeCertificates(old.Cert))
	}
	opts.Validity, err = parseValidity(c, o.validity)
	return opts, err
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

// checkSame refuses flags that differ from those with which an open plan was made.
func (o *rolloutOptions) checkSame(c *command.Call, j *plans.Joined, b *rollout.Basis) error {
	opts, err := o.planOptions(c, b.Members)
	if err != nil {
		return err
	}
	for _, f := range []struct {
		flag command.Variable
		same bool
	}{
		{&o.hosts, slices.Equal(opts.Hosts, b.Hosts)},
		{&o.apiServers, slices.Equal(opts.APIServers, b.APIServers)},
		{&o.observe, opts.Observe == b.Observe},
		{&o.only, opts.Only == b.Only},
		{&o.validity, opts.Validity == b.Validity},
		{&o.safe, opts.PeerPortShift == b.PeerPortShift},
		{&o.noHold, opts.NoHold == b.NoHold},
		{&o.unverified, opts.Unverified == b.Unverified},
		{&o.retire, opts.Retire == b.Retire},
	} {
		if c.Given(f.flag) && !f.same {
			return fail.New(fail.Usage,
				fmt.Errorf("%s differs from plan %s, which is fixed", c.FlagName(f.flag), j.Plan.ID),
				hint.F("omit the flag, or start over after: {steward plan rollback %s}", j.Plan.ID))
		}
	}
	return nil
}

// run joins the open plan of the command's kind, or makes one.
func (o *rolloutOptions) run(ctx context.Context, s *command.Call) error {
	all, err := plans.Open(ctx, s.Session)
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
		return o.beginRollout(ctx, s, all)
	}
	if err := plans.CheckID(id, o.name); err != nil {
		return err
	}
	return o.joinRollout(ctx, s, all, id)
}

func (o *rolloutOptions) joinRollout(ctx context.Context, s *command.Call, all *plans.Plans, id string,
) error {
	if all.Flags.DryRun {
		p, err := all.Store.Load(ctx, id)
		if err != nil {
			return err
		}
		return all.Answer(p, func(page *term.Page) {
			plans.PrintPlan(page, p, &o.kind)
			page.Line(session.NotAuthenticated)
		})
	}
	j, err := plans.Join(ctx, all.Session, id, o.join, &o.kind)
	if err != nil {
		return err
	}
	b, err := rollout.BasisOf(j.Plan)
	if err != nil {
		return err
	}
	if err := o.checkSame(s, j, b); err != nil {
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
func (o *rolloutOptions) beginRollout(ctx context.Context, s *command.Call, all *plans.Plans) error {
	p, party, err := o.draftRollout(ctx, s)
	// This machine's files alone would also pass a rotation that was abandoned halfway.
	if errors.Is(err, certs.ErrRotated) && all.LastDone(ctx, o.name) != nil {
		return plans.AnswerReached(all.Session, "the certificates are from that CA already")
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
	return all.Propose(ctx, p, &o.kind, party, func(r *plan.Runner) error {
		if err := inviteToRollout(all, r, p, party); err != nil {
			return err
		}
		return o.kind.runPart(ctx, all, r, p, party)
	})
}

// draftRollout returns a plan that this machine can execute as party; nil if there is nothing to do.
func (o *rolloutOptions) draftRollout(ctx context.Context, s *command.Call,
) (p *plan.Plan, party string, err error) {
	site, err := o.kind.newSite(s.Session)
	if err != nil {
		return nil, "", err
	}
	if _, err := o.planOptions(s, nil); err != nil { // before any request
		return nil, "", err
	}
	v, err := plans.Compare(s.Session, true, func(asked probe.Options) (*probe.View, error) {
		return site.Survey(ctx, o.unverified, asked)
	})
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
	opts, err := o.planOptions(s, members)
	if err != nil {
		return nil, "", err
	}
	if err := checkClocks(v); err != nil {
		return nil, "", err
	}
	ca, err := o.kind.ca.Load(ctx, s.Session, !s.Given(&o.kind.csrDir) && !s.Flags.DryRun)
	if err != nil {
		return nil, "", err
	}
	opts.Signer = rollout.PartyOf(site.Control.Machine, c.ID, members, opts.APIServers)
	if opts.Signer == membership.Operator {
		s.Note("no member was detected here, so this machine only signs (%s)", hint.F("{steward config show}"))
	}
	origin := membership.Origin{View: v, Host: session.Hostname(), Force: o.force}
	if p, err = rollout.New(origin, o.name, ca, opts); err != nil {
		return nil, "", err
	}
	return p, opts.Signer, site.Check(p, opts.Signer)
}

func inviteToRollout(all *plans.Plans, r *plan.Runner, p *plan.Plan, own string) error {
	others := slices.DeleteFunc(p.Parties(), func(party string) bool { return party == own })
	if len(others) == 0 {
		return nil
	}
	slices.Sort(others)
	return all.Invite(r, p, hint.F("on %s: %s", strings.Join(others, ", "), joinHint(p)))
}

func enableCommand() *command.Spec {
	o := &rolloutOptions{name: rollout.Enable, observe: defaultObserve}
	return &command.Spec{
		Name: "enable", Args: "[PLAN]", Summary: "move a live cluster from plaintext or auto-TLS to mutual TLS",
		Help: `Run it where the CA of "steward tls init" is. It prints one command for the other masters. Each
member restarts three times, one at a time.`,
		Details: `Members restart with TLS beside plaintext, with TLS between peers, and with mutual TLS only.
API servers, stewardd and ETCDCTL_* lines are switched on the way. Other plaintext clients are named and
waited for. With --safe, no member is ever half switched.

Until plaintext is dropped, "steward plan rollback" undoes everything. After a crash, an error or Ctrl-C, the
same command resumes. The exit code is 3 if a write of the canary has failed.`,
		Examples: []string{"steward tls enable --identity key.txt"},
		Flags: o.restartFlags(
			command.Bool(&o.safe, "safe", "move peers to a second port for TLS"),
			command.Int(&o.peerPort, "peer-port", "peer `PORT` of --safe").DefaultText("the next one"),
			command.Bool(&o.unverified, "insecure-skip-tls-verify", "accept the self-signed certificates of --auto-tls")),
		Uses:    rolloutGroups,
		Changes: session.ChangesSystem, Infer: true,
		Run: o.run,
	}
}

func rotateCommand() *command.Spec {
	return &command.Spec{
		Name: "rotate", Summary: "replace the certificates or the CA of a live cluster",
		Commands: []*command.Spec{rotateLeafCommand(), rotateCACommand()},
	}
}

func sideFlag(side *string) *command.Flag {
	return command.String(side, "only", "rotate one `SIDE`, peer or client, if each has its own CA")
}

func rotateLeafCommand() *command.Spec {
	o := &rolloutOptions{name: rollout.RotateLeaf}
	return &command.Spec{
		Name: "leaf", Args: "[PLAN]", Summary: "replace the keys and certificates of all masters, without restarts",
		Help: `Run it where the CA is. It prints one command for the other masters. If certificates have
expired already, use "steward tls recover".`,
		Details: `Each master creates its own keys, swaps them in, and checks them with new connections. After
a crash, an error or Ctrl-C, the same command resumes. The exit code is 3 if a write of the canary has
failed.`,
		Examples: []string{
			"steward tls rotate leaf --identity key.txt",
			"steward tls rotate leaf --ca company-ca.pem --csr-dir requests",
		},
		Flags:   o.flags(sideFlag(&o.only)),
		Uses:    rolloutGroups,
		Changes: session.ChangesSystem, Infer: true,
		Run: o.run,
	}
}

func rotateCACommand() *command.Spec {
	o := &rolloutOptions{name: rollout.RotateCA, observe: defaultObserve}
	return &command.Spec{
		Name: "ca", Args: "[PLAN]", Summary: "move all masters to a new CA",
		Help: `Run it where the new CA is. It prints one command for the other masters. Each member restarts
three times and each API server twice, one at a time.`,
		Details: `All trust both CAs, then get new certificates, then distrust the old CA, whose key is not
needed. Clients with their own files are listed, and need two confirmations that --yes does not give.

Until the plan is done, "steward plan rollback" undoes it. After a crash, an error or Ctrl-C, the same command
resumes. The exit code is 3 if a write of the canary has failed.`,
		Examples: []string{
			"steward tls init new-ca --recipient age1...",
			"steward tls rotate ca --ca new-ca --identity key.txt",
		},
		Flags: o.restartFlags(sideFlag(&o.only),
			command.String(&o.retire, "retire", "also distrust the CA in `FILE`, which issued no present certificate")),
		Uses:    rolloutGroups,
		Changes: session.ChangesSystem, Infer: true,
		Run: o.run,
	}
}
