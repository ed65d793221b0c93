package tlscmd

import (
	"cmp"
	"context"
	"strings"

	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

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
