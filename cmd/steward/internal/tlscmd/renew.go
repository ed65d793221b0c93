package tlscmd

import (
	"context"
	"errors"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/renew"
)

func renewCommand() *command.Spec {
	return &command.Spec{
		Name: "renew", Summary: "renew this machine's certificates that are due, as configured",
		Help: `steward-renew.timer runs this every hour, and stewardd reports the result. It does nothing
unless a cluster in the configuration has renew: {enabled: true}. A certificate is due when a third of its
lifetime is left.`,
		Examples: []string{"steward tls renew"},
		Uses:     command.Store | command.Etcd | command.Opening,
		Changes:  session.ChangesSystem,
		Run:      runRenew,
	}
}

func runRenew(ctx context.Context, s *command.Call) (failed error) {
	clusters := s.Config.Clusters
	if s.ClusterName() != "" || s.IsSet(session.Etcd) {
		cl, err := s.Cluster()
		if err != nil {
			return err
		}
		clusters = []config.Cluster{*cl}
	}
	out := struct {
		Enabled      bool                `json:"enabled"`
		Certificates []renew.Certificate `json:"certificates"`
	}{Certificates: []renew.Certificate{}}
	for _, cl := range clusters {
		if !cl.Renew.Enabled {
			continue
		}
		s.Target = session.Target{Cluster: cl.Name}
		renewed, err := renewCluster(ctx, s, &cl)
		out.Enabled, out.Certificates = true, append(out.Certificates, renewed...)
		failed = errors.Join(failed, err, status.MachineRenewals.Record(cl.Name, err, time.Now()))
	}
	if failed != nil {
		for _, c := range out.Certificates {
			s.Note("renewed %s", c.Cert)
		}
		return failed
	}
	return s.Answer(out, func(p *term.Page) {
		switch printIssued(p, out.Certificates); {
		case !out.Enabled:
			p.Line("automatic renewal is off; `steward tls issue` renews certificates by hand")
		case len(out.Certificates) == 0:
			p.Line("no certificate is due")
		default:
			p.Line("renewed, and verified by new handshakes")
		}
	})
}

func renewCluster(ctx context.Context, s *command.Call, cl *config.Cluster) ([]renew.Certificate, error) {
	site := setup.Renewal{
		Machine: s.Machine(), Etcd: s.EtcdName(), StateDir: s.StateDir(),
		Now: time.Now(), Identities: s.Identities, Say: s.Note,
		Plans: func(ctx context.Context) (*planstore.Store, error) {
			all, err := plans.Open(ctx, s.Session)
			if err != nil {
				return nil, err
			}
			return all.Store, nil
		},
		Survey: func(ctx context.Context, b *renew.Batch) error {
			_, err := surveyForIssue(ctx, s, b)
			return err
		},
	}
	return site.Renew(ctx, cl)
}
