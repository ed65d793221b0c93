package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/pki/issue"
)

func tlsIssueCommand() *cli.Command {
	return &cli.Command{
		Name: "issue", Usage: "issue certificates for this machine, members, clients or requests",
		Description: `By default, replaces this machine's certificates for etcd and its clients, without a restart.
Subjects, names and key types are kept. A CA that the members do not trust is refused.

With --member, --all, --client or --csr, writes new files and replaces none. A member's files are below
DIR/MEMBER, at the paths that they have on its machine.

Examples:
   steward tls issue
   steward tls issue --all --layout kubespray --out certs
   steward tls issue --member m4 --host 10.0.0.4 --out certs
   steward tls issue --client prometheus --out certs
   steward tls issue --csr requests`,
		Flags: append(caFlags(),
			command.TextFlag("member", "`NAME` of a present or future member"),
			command.BoolFlag("all", "issue for every member of the live list"),
			command.ListFlag("client", "`NAME` of a client; may be repeated"),
			command.ListFlag("csr", "`FILE` NAME.csr to answer with NAME.crt, or a directory of them"),
			command.TextFlag("out", "`DIR` for the files of members and clients"),
			command.TextFlag("layout", "`NAME` of the installer: kubeadm (default), kubespray, kops, kube-aws, plain"),
			command.TextFlag("node", "`NAME` of the member's machine in kubespray's file names"),
			command.ListFlag("host", "further DNS `NAME` or IP address; may be repeated"),
			certificateRoleFlag(),
			command.TextFlag("common-name", "common `NAME` of a client or a future member (default: its name)"),
			keyTypeFlag(), validityFlag(), trustSubjectFlag(), command.DryRunFlag()),
		Action: command.Configured(tlsIssue),
	}
}

// issueModes are the flags that say whose certificates are issued, with the flags that each excludes.
var issueModes = []struct{ flag, excludes string }{
	{"csr", "client all member out layout node host role common-name key-type"},
	{"client", "all member layout node role"},
	{"all", "member node common-name"},
	{"member", ""},
}

// checkIssueFlags reports whether the certificates are this machine's.
func checkIssueFlags(c *command.Call) (local bool, err error) {
	if c.IsSet("node") && c.String("layout") != "kubespray" {
		return false, c.Usage("--node needs --layout kubespray")
	}
	for _, mode := range issueModes {
		if !c.IsSet(mode.flag) {
			continue
		}
		if mode.flag != "csr" && c.String("out") == "" {
			return false, c.Usage("--%s needs --out DIR", mode.flag)
		}
		return false, rejectFlags(c, "with --"+mode.flag, strings.Fields(mode.excludes+" trust-subject")...)
	}
	return true, rejectFlags(c, "without --member, --all or --client", "out", "layout", "common-name",
		"key-type")
}

func tlsIssue(ctx context.Context, s *command.Session) error {
	local, err := checkIssueFlags(s.Call)
	if err != nil {
		return err
	}
	b, err := newIssueBatch(ctx, s)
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
		err = issueIntoFiles(ctx, s, b, view)
	}
	if err == nil && len(b.Issued) == 0 {
		err = s.Usage("no certificate has the role %s", strings.Join(s.Words("role"), " or "))
	}
	if err = cmp.Or(err, ctx.Err()); err == nil && !s.Bool("dry-run") {
		err = write()
	}
	if err != nil {
		return err
	}
	return s.Answer(struct {
		Certificates []issue.Certificate `json:"certificates"`
		DryRun       bool                `json:"dry_run"`
	}{b.Issued, s.Bool("dry-run")}, func(p *term.Page) {
		printIssued(p, b.Issued)
		if s.Bool("dry-run") {
			p.Line("dry run: nothing was written")
		} else if local {
			p.Line("installed; etcd and API servers need no restart")
		}
	})
}

func newIssueBatch(ctx context.Context, s *command.Session) (b *issue.Batch, err error) {
	warned := map[string]bool{}
	b = &issue.Batch{
		KeyType: pki.KeyType(s.String("key-type")), Hosts: s.Words("host"),
		TrustSubject: s.Bool("trust-subject"),
		Warn: func(format string, a ...any) {
			if text := fmt.Sprintf(format, a...); !warned[text] {
				warned[text] = true
				s.Note("warning: %s", text)
			}
		},
	}
	if s.IsSet("common-name") {
		b.CommonName = new(s.String("common-name"))
	}
	roles := []certfile.Role{
		certfile.Server, certfile.Gateway, certfile.Peer, certfile.PeerClient, certfile.APIServer,
		certfile.Admin, certfile.Daemon,
	}
	for _, role := range s.Words("role") {
		if b.Roles = append(b.Roles, certfile.Role(role)); !slices.Contains(roles, certfile.Role(role)) {
			return nil, s.Usage("--role %s: want one of %s", role, roles)
		}
	}
	if b.Validity, err = validity(s.Call); err == nil {
		b.CA, err = authority(ctx, s, true)
	}
	b.Now = time.Now()
	return b, err
}

// surveyForIssue compares the clocks. No member has to answer: the CA may be offline, or the cluster down.
func surveyForIssue(ctx context.Context, s *command.Session, b *issue.Batch) (*probe.View, error) {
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

func issueIntoFiles(ctx context.Context, s *command.Session, b *issue.Batch, view *probe.View) error {
	for _, path := range s.Words("csr") {
		if err := b.Requests(path); err != nil {
			return err
		}
	}
	for _, name := range s.Words("client") {
		if err := b.Client(ctx, name, s.String("out")); err != nil {
			return err
		}
	}
	to := issue.Target{
		Dir: s.String("out"), Layout: cmp.Or(s.String("layout"), "kubeadm"), Node: s.String("node"),
	}
	switch {
	case s.IsSet("member"):
		return b.Member(ctx, s.String("member"), to)
	case !s.Bool("all"):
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
func issueForMachine(ctx context.Context, s *command.Session, b *issue.Batch) (install func() error, err error) {
	var e *host.Workload
	m := host.Detect("/")
	if len(m.Etcds)+len(m.Missed) > 0 || s.IsSet("etcd") {
		if e, err = m.Etcd(s.String("etcd")); err != nil {
			return nil, err
		}
	}
	renewal, err := b.Machine(ctx, m, e)
	return func() error {
		if !s.Bool("yes") {
			if err := s.Preview(func(p *term.Page) { printIssued(p, b.Issued) }); err != nil {
				return err
			}
		}
		if err := s.Confirm(ctx, "Install these certificates?"); err != nil {
			return err
		}
		return renewal.Install(ctx)
	}, err
}

func printIssued(p *term.Page, all []issue.Certificate) {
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
