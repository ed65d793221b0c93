package tlscmd

import (
	"context"
	"crypto/x509"

	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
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
	a := installAnswer{ReplacedFiles: certificates.ReplacedFiles{site.Changes(), c.Flags.DryRun}}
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
