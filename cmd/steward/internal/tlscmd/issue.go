package tlscmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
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
		Flags: append(o.ca.flags(),
			command.String(&o.member, "member", "`NAME` of a present or future member"),
			command.Bool(&o.all, "all", "issue for every member of the live list"),
			command.List(&o.clients, "client", "`NAME` of a client; may be repeated"),
			command.List(&o.requests, "csr", "`FILE` NAME.csr to answer with NAME.crt, or a directory"),
			command.String(&o.out, "out", "`DIR` for the files of members and clients"),
			command.String(&o.layout, "layout", "`NAME`: kubeadm (default), kubespray, kops, kube-aws, plain"),
			command.String(&o.node, "node", "`NAME` of the member's machine in kubespray's file names"),
			hostFlag(&o.hosts), roleFlag(&o.roles),
			command.String(&o.commonName, "common-name", "common `NAME` of a client or a future member").MayBeEmpty(),
			keyTypeFlag(&o.keyType), validityFlag(&o.validity), trustSubjectFlag(&o.trustSubject)),
		Uses:    command.Etcd | command.Opening | command.Asking | command.DryRun,
		Changes: command.ChangesSystem,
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
			&o.hosts, &o.roles, &o.commonName, &o.keyType, &o.trustSubject)
	case c.Given(&o.clients):
		return false, intoOut("--client", &o.all, &o.member, &o.layout, &o.node, &o.roles, &o.trustSubject)
	case c.Given(&o.all):
		return false, intoOut("--all", &o.member, &o.node, &o.commonName, &o.trustSubject)
	case c.Given(&o.member):
		return false, intoOut("--member", &o.trustSubject)
	}
	return true, rejectFlags(c, "without --member, --all or --client",
		&o.out, &o.layout, &o.commonName, &o.keyType)
}

type issueAnswer struct {
	Certificates []renew.Certificate `json:"certificates"`
	DryRun       bool                `json:"dry_run"`
}

func (o *issueOptions) run(ctx context.Context, s *command.Session) error {
	local, err := o.checkFlags(s.Call)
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
func issueForMachine(ctx context.Context, s *command.Session, b *renew.Batch,
) (install func() error, err error) {
	var e *host.Workload
	m := s.Machine()
	if len(m.Etcds)+len(m.Missed) > 0 || s.Given(&s.Flags.Etcd) {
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
