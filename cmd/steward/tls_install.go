package main

import (
	"context"
	"crypto/x509"
	"fmt"
	"path"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/cadir"
	"etcd-steward/membership/pki/repair"
)

func tlsInstallCommand() *cli.Command {
	return &cli.Command{
		Name: "install", Usage: "install certificates that were signed elsewhere", ArgsUsage: "PATH...",
		Description: `PATH is a file or a directory with the answers to "steward tls csr" and their
intermediates, in PEM or DER. It can also be the directory of "steward tls issue --out".

All certificates are checked and shown to the running members before the first one is installed. A new
handshake then verifies that etcd serves them. etcd and API servers need no restart.

Examples:
   steward tls install etcd-requests
   steward tls install server.cer intermediate.pem
   steward tls install certs/m1`,
		Flags: []cli.Flag{
			command.TextFlag("ca", "`DIR` or file of the CA, for a machine that has no trust bundle yet"),
			certificateRoleFlag(), newNamesFlag(), trustSubjectFlag(), command.DryRunFlag(),
		},
		Action: command.Action(tlsInstall),
	}
}

func newNamesFlag() cli.Flag {
	return command.BoolFlag("allow-new-names", "accept another common name, and fewer hosts than before")
}

func prepareAnswers(ctx context.Context, c *command.Call, site *repair.Site) error {
	answers, err := repair.ReadAnswers(c.Args().Slice())
	if err != nil {
		return err
	}
	var trusted []*x509.Certificate
	if c.IsSet("ca") {
		ca, err := cadir.Load(c.String("ca"), cadir.Options{NoKey: true})
		if err != nil {
			return err
		}
		trusted, answers.CAs = append(trusted, ca.Anchor()), append(answers.CAs, ca.Certificates()...)
	}
	if err := site.Take(ctx, answers, c.Words("role"), trusted); err != nil {
		return err
	}
	return site.CheckAccepted(ctx)
}

// replacedFiles is the part of an answer that lists certificate files.
type replacedFiles struct {
	Changes []repair.Change `json:"changes"`
	DryRun  bool            `json:"dry_run"`
}

func (a replacedFiles) printChanges(p *term.Page) {
	if len(a.Changes) == 0 {
		p.Line("no file of this machine needs to be replaced")
		return
	}
	t := term.NewTable("new file", "valid until", "+previous files")
	for _, c := range a.Changes {
		t.Row(c.File, c.NotAfter.UTC().Format(time.DateOnly), c.Kept)
	}
	p.Table(t)
	for _, c := range a.Changes { // not a column, which could be left out or cut off
		for _, line := range term.Wrap(fmt.Sprintf("%s is for %q", path.Base(c.File), c.Subject), 80) {
			p.Line("%s", line)
		}
	}
	if a.DryRun {
		p.Line("dry run: no file was replaced")
	}
}

func (a replacedFiles) confirmChanges(ctx context.Context, c *command.Call, question string) error {
	if c.Bool("yes") {
		return nil
	}
	if err := c.Preview(a.printChanges); err != nil {
		return err
	}
	return c.Confirm(ctx, question)
}

func tlsInstall(ctx context.Context, c *command.Call) error {
	site, err := openCertificates(c)
	if err != nil {
		return err
	}
	if err := prepareAnswers(ctx, c, site); err != nil {
		return err
	}
	a := struct {
		replacedFiles
		Verified []string `json:"verified,omitempty"`
	}{replacedFiles: replacedFiles{site.Changes(), c.Bool("dry-run")}}
	if a.DryRun {
		return c.Answer(a, a.printChanges)
	}
	if len(a.Changes) > 0 {
		if err := a.confirmChanges(ctx, c, "Install these files?"); err != nil {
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
		a.printChanges(p)
		for _, url := range a.Verified {
			p.Line("verified by a new handshake: %s", url)
		}
	})
}
