package tlscmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/pki/renew"
)

// batchOptions say how certificates are signed.
type batchOptions struct {
	ca                            caOptions
	validity, keyType, commonName string
	hosts, roles                  []string
	trustSubject                  bool
}

func (o *batchOptions) newBatch(ctx context.Context, s *command.Session) (b *renew.Batch, err error) {
	warned := map[string]bool{}
	b = &renew.Batch{
		Daemon:  config.DaemonClusters,
		KeyType: pki.KeyType(o.keyType), Hosts: o.hosts, TrustSubject: o.trustSubject,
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
	if b.Validity, err = parseValidity(s.Call, o.validity); err == nil {
		b.CA, err = o.ca.load(ctx, s, true)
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
