package tlscmd

import (
	"cmp"
	"context"
	"crypto/x509"
	"strings"

	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/renew"
)

type installOptions struct {
	certificates.SiteOptions
	ca    string
	roles []string
}

func installCommand() *command.Spec {
	o := new(installOptions)
	return &command.Spec{
		Name: "install", Args: "PATH...", Summary: "install certificates that were signed elsewhere",
		Help: `PATH is a file or a directory with the answers to "steward tls csr" and their
intermediates, in PEM or DER. It can also be the directory of "steward tls issue --out".`,
		Details: `All certificates are checked and shown to the running members before the first one is
installed. A new handshake then verifies that etcd serves them. etcd and API servers need no restart.`,
		Examples: []string{
			"steward tls install etcd-requests",
			"steward tls install server.cer intermediate.pem",
			"steward tls install certs/m1",
		},
		Flags: []*command.Flag{
			command.String(&o.ca, "ca", "`DIR` or file of the CA, for a machine that has no trust bundle yet"),
			roleFlag(&o.roles), newNamesFlag(&o.AllowNewNames), trustSubjectFlag(&o.TrustSubject),
		},
		Uses:    command.WhichEtcd | command.Asking | command.DryRun,
		Changes: session.ChangesSystem,
		RunBare: o.run,
	}
}

type installAnswer struct {
	certificates.ReplacedFiles
	Verified []string `json:"verified,omitempty"`
}

func (o *installOptions) run(ctx context.Context, c *command.Call) error {
	site, err := o.OpenSite(c.Session)
	if err != nil {
		return err
	}
	if err := o.prepareAnswers(ctx, c, site); err != nil {
		return err
	}
	a := installAnswer{Changes: site.Changes(), DryRun: c.Flags.DryRun}
	if a.DryRun {
		return c.Answer(a, a.PrintChanges)
	}
	if len(a.Changes) > 0 {
		if err := a.ConfirmChanges(ctx, c.Session, "Install these files?"); err != nil {
			return err
		}
	}
	if err := site.Install(ctx); err != nil {
		return err
	}
	if a.Verified, err = site.VerifyServed(ctx); err != nil {
		return err
	}
	return c.Answer(a, func(p *term.Page) {
		a.PrintChanges(p)
		for _, url := range a.Verified {
			p.Line("verified by a new handshake: %s", url)
		}
	})
}

func (o *installOptions) prepareAnswers(ctx context.Context, c *command.Call, site *renew.Site) error {
	answers, err := renew.ReadAnswers(c.Arguments)
	if err != nil {
		return err
	}
	var trusted []*x509.Certificate
	if c.Given(&o.ca) {
		ca, err := pki.LoadCA(o.ca, pki.KeyOptions{NoKey: true})
		if err != nil {
			return err
		}
		trusted, answers.CAs = append(trusted, ca.Anchor()), append(answers.CAs, ca.Certificates()...)
	}
	if err := site.Take(ctx, answers, o.roles, trusted); err != nil {
		return err
	}
	return site.CheckAccepted(ctx)
}

// requestsDir is the default directory of requests and their answers.
const requestsDir = "etcd-requests"

type csrOptions struct {
	certificates.SiteOptions
	roles, hosts []string
}

func csrCommand() *command.Spec {
	o := new(csrOptions)
	return &command.Spec{
		Name: "csr", Args: "[DIR]", Summary: "write this machine's signing requests for an external CA",
		Help: `Writes HOST-ROLE.csr to DIR (default: ./` + requestsDir + `) for each certificate
of etcd and its clients. Subjects, names and key types are kept. The new keys stay on this machine, and no
file in use changes. Until an answer is installed, the command writes the same request again.`,
		Examples: []string{"steward tls csr", "steward tls csr --role server --host etcd.example.org"},
		Flags:    []*command.Flag{roleFlag(&o.roles), hostFlag(&o.hosts), trustSubjectFlag(&o.TrustSubject)},
		Uses:     command.WhichEtcd,
		RunBare:  o.run,
	}
}

func (o *csrOptions) run(ctx context.Context, c *command.Call) error {
	site, err := o.OpenSite(c.Session)
	if err != nil {
		return err
	}
	dir := cmp.Or(c.Arg(0), requestsDir)
	all, err := site.WriteRequests(ctx, dir, o.roles, o.hosts)
	if err != nil {
		return err
	}
	same := append(c.Retype(session.Etcd.Flag), c.Repeat(&o.TrustSubject)...)
	sign, install := hint.F("{steward tls issue --csr %s}", dir), hint.F("{steward tls install %s %s}", dir, same)
	if site.Expired() {
		sign = hint.F("{steward tls recover --sign %s}", dir)
		install = hint.F("{steward tls recover --answers %s %s}", dir, same)
	}
	return c.Answer(map[string]any{"requests": all}, func(p *term.Page) {
		t := term.NewTable("request", "+for", "+subject", "~hosts")
		for _, r := range all {
			t.Row(r.File, r.Cert, r.Subject, strings.Join(r.Hosts, ", "))
		}
		p.Table(t)
		p.Line("Have the CA sign the requests with their names and usages.")
		p.Line("with the CA's key: %s", sign.Elsewhere())
		p.Line("then here: %s", install)
	})
}

// printInstallerTask follows a rollout, which may have replaced the CA whose key kubespray keeps in a file.
func printInstallerTask(page *term.Page, missingKey string) {
	if missingKey == "" {
		return
	}
	page.Line("")
	page.Line("Left for you, on each master:")
	page.Line("[ ] Before kubespray runs again, give it the key of etcd's CA. Otherwise it can")
	page.Line("    make a new CA, which locks all clients out. For a CA of `steward tls init`:")
	page.Line("      (set -C; umask 077")
	page.Line("       age -d -i IDENTITY CA/ca.key.age >%s)", term.ShellWord(missingKey))
	page.Line("[ ] Store the node kit after that: %s", hint.F("{steward backup kit}"))
}
