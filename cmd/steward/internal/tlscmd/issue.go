package tlscmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/pki/renew"
)

type issueOptions struct {
	batchOptions
	// These say whose certificates are issued. Without any, they are this machine's.
	member            string
	all               bool
	clients, requests []string

	out, layout, node string
}

func issueCommand() *command.Spec {
	o := new(issueOptions)
	return &command.Spec{
		Name: "issue", Summary: "issue certificates for this machine, members, clients or requests",
		Help: `Replaces this machine's certificates, without a restart. With --member, --all, --client or
--csr, writes new files instead.`,
		Details: `This machine's certificates for etcd and its clients keep their subjects, names and key
types. A CA that the members do not trust is refused.

A member's files are below DIR/MEMBER, at the paths that they have on its machine. --layout names the
installer. The common name is that of the client or member by default.

   steward tls issue --all --layout kubespray --out certs
   steward tls issue --client prometheus --out certs
   steward tls issue --csr requests`,
		Examples: []string{"steward tls issue", "steward tls issue --member m4 --host 10.0.0.4 --out certs"},
		Flags: append(caFlags(&o.ca),
			command.String(&o.member, "member", "`NAME` of a present or future member"),
			command.Bool(&o.all, "all", "issue for every member of the live list"),
			command.List(&o.clients, "client", "`NAME` of a client; may be repeated"),
			command.List(&o.requests, "csr", "`FILE` NAME.csr to answer with NAME.crt, or a directory"),
			command.String(&o.out, "out", "`DIR` for the files of members and clients"),
			command.String(&o.layout, "layout", "`NAME`: kubeadm (default), kubespray, kops, kube-aws, plain"),
			command.String(&o.node, "node", "`NAME` of the member's machine in kubespray's file names"),
			hostFlag(&o.hosts), roleFlag(&o.roles),
			command.String(&o.commonName, "common-name", "common `NAME` of a client or a future member").MayBeEmpty(),
			keyTypeFlag(&o.keyType), validityFlag(&o.validity), trustSubjectFlag(&o.TrustSubject)),
		Uses:    command.Etcd | command.Opening | command.Asking | command.DryRun,
		Changes: session.ChangesSystem,
		Run:     o.run,
	}
}

// checkFlags reports whether the certificates are this machine's.
func (o *issueOptions) checkFlags(c *command.Call) (local bool, err error) {
	if c.Given(&o.node) && o.layout != "kubespray" {
		return false, c.Usage("--node needs --layout kubespray")
	}
	intoOut := func(mode string, excluded ...command.Variable) error {
		if o.out == "" {
			return c.Usage("%s needs --out DIR", mode)
		}
		return rejectFlags(c, "with "+mode, excluded...)
	}
	switch {
	case c.Given(&o.requests):
		return false, rejectFlags(c, "with --csr", &o.clients, &o.all, &o.member, &o.out, &o.layout, &o.node,
			&o.hosts, &o.roles, &o.commonName, &o.keyType, &o.TrustSubject)
	case c.Given(&o.clients):
		return false, intoOut("--client", &o.all, &o.member, &o.layout, &o.node, &o.roles, &o.TrustSubject)
	case c.Given(&o.all):
		return false, intoOut("--all", &o.member, &o.node, &o.commonName, &o.TrustSubject)
	case c.Given(&o.member):
		return false, intoOut("--member", &o.TrustSubject)
	}
	return true, rejectFlags(c, "without --member, --all or --client",
		&o.out, &o.layout, &o.commonName, &o.keyType)
}

type issueAnswer struct {
	Certificates []renew.Certificate `json:"certificates"`
	DryRun       bool                `json:"dry_run"`
}

func (o *issueOptions) run(ctx context.Context, s *command.Call) error {
	local, err := o.checkFlags(s)
	if err != nil {
		return err
	}
	b, err := o.newBatch(ctx, s)
	if err != nil {
		return err
	}
	view, err := surveyForIssue(ctx, s, b)
	if err != nil {
		return err
	}
	write := b.Write
	if local {
		write, err = issueForMachine(ctx, s, b)
	} else {
		err = o.issueIntoFiles(ctx, b, view)
	}
	if err == nil && len(b.Issued) == 0 {
		err = s.Usage("no certificate has the role %s", strings.Join(o.roles, " or "))
	}
	if err = cmp.Or(err, ctx.Err()); err == nil && !s.Flags.DryRun {
		err = write()
	}
	if err != nil {
		return err
	}
	return s.Answer(issueAnswer{b.Issued, s.Flags.DryRun}, func(p *term.Page) {
		printIssued(p, b.Issued)
		if s.Flags.DryRun {
			p.Line("dry run: nothing was written")
		} else if local {
			p.Line("installed; etcd and API servers need no restart")
		}
	})
}

func (o *issueOptions) issueIntoFiles(ctx context.Context, b *renew.Batch, view *probe.View) error {
	for _, path := range o.requests {
		if err := b.Requests(path); err != nil {
			return err
		}
	}
	for _, name := range o.clients {
		if err := b.Client(ctx, name, o.out); err != nil {
			return err
		}
	}
	to := renew.MemberTarget{Dir: o.out, Layout: cmp.Or(o.layout, "kubeadm"), Node: o.node}
	switch {
	case o.member != "":
		return b.Member(ctx, o.member, to)
	case !o.all:
		return nil
	case len(view.Agreed().Members) == 0:
		return fail.Hint(fmt.Errorf("no member returned a member list: %s", view.Silence()),
			"name the cluster with --endpoints URL, and its CA with --ca DIR")
	}
	for _, m := range view.Agreed().Members {
		if m.Name == "" {
			b.Warn("skipping member %x, which has never started: use --member and --host", m.ID)
		} else if err := b.Member(ctx, m.Name, to); err != nil {
			return err
		}
	}
	return nil
}

// issueForMachine returns a function that asks, and then installs this machine's certificates.
func issueForMachine(ctx context.Context, s *command.Call, b *renew.Batch,
) (install func() error, err error) {
	var e *host.Workload
	m := s.Machine()
	if len(m.Etcds)+len(m.Missed) > 0 || s.IsSet(session.Etcd) {
		if e, err = m.Etcd(s.EtcdName()); err != nil {
			return nil, err
		}
	}
	renewal, err := b.Machine(ctx, m, e)
	return func() error {
		if err := s.PreviewUnlessYes(func(p *term.Page) { printIssued(p, b.Issued) }); err != nil {
			return err
		}
		if err := s.Confirm(ctx, "Install these certificates?"); err != nil {
			return err
		}
		return renewal.Install(ctx)
	}, err
}

// batchOptions say how certificates are signed.
type batchOptions struct {
	ca                            certificates.CAOptions
	validity, keyType, commonName string
	hosts, roles                  []string
	TrustSubject                  bool
}

func (o *batchOptions) newBatch(ctx context.Context, s *command.Call) (b *renew.Batch, err error) {
	warned := map[string]bool{}
	b = &renew.Batch{
		Daemon:  config.DaemonClusters,
		KeyType: pki.KeyType(o.keyType), Hosts: o.hosts, TrustSubject: o.TrustSubject,
		Warn: func(format string, a ...any) {
			if text := fmt.Sprintf(format, a...); !warned[text] {
				warned[text] = true
				s.Warn("%s", text)
			}
		},
	}
	if s.Given(&o.commonName) {
		b.CommonName = &o.commonName
	}
	roles := []certfile.Role{
		certfile.Server, certfile.Gateway, certfile.Peer, certfile.PeerClient, certfile.APIServer,
		certfile.Admin, certfile.Daemon,
	}
	for _, role := range o.roles {
		if b.Roles = append(b.Roles, certfile.Role(role)); !slices.Contains(roles, certfile.Role(role)) {
			return nil, s.Usage("--role %s: want one of %s", role, roles)
		}
	}
	if b.Validity, err = parseValidity(s, o.validity); err == nil {
		b.CA, err = o.ca.Load(ctx, s.Session, true)
	}
	b.Now = time.Now()
	return b, err
}

func printIssued(p *term.Page, all []renew.Certificate) {
	for _, c := range all {
		p.Line("%s", c.Cert)
		for _, field := range [][2]string{
			{"subject", c.Subject},
			{"hosts", strings.Join(c.Hosts, ", ")},
			{"valid", "until " + term.Time(c.NotAfter) + " for " + strings.Join(c.Usages, ", ")},
			{"key", c.Key},
			{"previous", c.Kept},
		} {
			for _, line := range term.Wrap(field[1], 68) {
				if line != "" {
					p.Line("  %-9s %s", field[0], line)
				}
				field[0] = ""
			}
		}
	}
}

// surveyForIssue compares the clocks. No member has to answer: the CA may be offline, or the cluster down.
func surveyForIssue(ctx context.Context, s *command.Call, b *renew.Batch) (*probe.View, error) {
	cl, err := s.Cluster()
	if err != nil {
		return nil, err
	}
	access, err := s.Access()
	if err != nil { // the files may be those to issue
		b.Warn("%v", err)
		access = probe.Access{Endpoints: cl.Endpoints}
	}
	view := &probe.View{}
	if len(access.Endpoints) > 0 {
		if view, err = b.Survey(ctx, access); err != nil {
			return nil, err
		}
	}
	if !slices.ContainsFunc(view.Answers, func(a probe.Answer) bool { return a.ClockKnown }) {
		s.Note("no member reported its time; using this machine's: %s", term.Time(b.Now))
	}
	return view, checkClocks(view)
}

// checkClocks refuses if the clocks of this machine and the members that reported theirs differ too much.
func checkClocks(v *probe.View) error {
	offsets, agreed := map[string]time.Duration{}, v.Agreed()
	for _, a := range v.Answers {
		switch {
		case !a.ClockKnown:
		case a.MemberID == 0:
			offsets[a.Endpoint] = a.Clock
		default:
			offsets[agreed.NameOf(a.MemberID)] = a.Clock
		}
	}
	return pki.CheckClocks(offsets)
}
