package main

import (
	"cmp"
	"context"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/repair"
)

// requestsDir is the default directory of requests and their answers.
const requestsDir = "etcd-requests"

func tlsCSRCommand() *cli.Command {
	return &cli.Command{
		Name: "csr", Usage: "write this machine's signing requests for an external CA", ArgsUsage: "[DIR]",
		Description: `Writes HOST-ROLE.csr to DIR (default: ./` + requestsDir + `) for each certificate
of etcd and its clients. Subjects, names and key types are kept. The new keys stay on this machine, and no
file in use changes. Until an answer is installed, the command writes the same request again.

Examples:
   steward tls csr
   steward tls csr --role server --host etcd.example.org`,
		Flags: []cli.Flag{
			certificateRoleFlag(), command.ListFlag("host", "further DNS `NAME` or IP address; may be repeated"),
			trustSubjectFlag(),
		},
		Action: command.Action(tlsCSR),
	}
}

func certificateRoleFlag() cli.Flag {
	return command.ListFlag("role", "only this `ROLE`, such as server, peer, admin or apiserver; may be repeated")
}

func trustSubjectFlag() cli.Flag {
	return command.BoolFlag("trust-subject", "keep the subject of a certificate with a wrong key or an unknown CA")
}

func openCertificates(c *command.Call) (*repair.Site, error) {
	site, err := repair.Open(host.Detect("/"), c.String("etcd"), c.Note)
	if err == nil {
		site.AllowNewNames, site.TrustSubject = c.Bool("allow-new-names"), c.Bool("trust-subject")
		site.DryRun = c.Bool("dry-run")
	}
	return site, err
}

func tlsCSR(ctx context.Context, c *command.Call) error {
	site, err := openCertificates(c)
	if err != nil {
		return err
	}
	dir := cmp.Or(c.Args().First(), requestsDir)
	all, err := site.WriteRequests(ctx, dir, c.Words("role"), c.Words("host"))
	if err != nil {
		return err
	}
	sign, install := "steward tls issue --csr ", "steward tls install "
	if site.Expired() {
		sign, install = "steward tls recover --sign ", "steward tls recover --answers "
	}
	return c.Answer(map[string]any{"requests": all}, func(p *term.Page) {
		t := term.NewTable("request", "+for", "+subject", "~hosts")
		for _, r := range all {
			t.Row(r.File, r.Cert, r.Subject, strings.Join(r.Hosts, ", "))
		}
		p.Table(t)
		p.Line("Have the CA sign the requests with their names and usages.")
		p.Line("with the CA's key: %s", sign+term.ShellWord(dir))
		p.Line("then here: %s", install+term.ShellWord(dir)+command.RepeatFlags(c, "etcd", "trust-subject"))
	})
}
