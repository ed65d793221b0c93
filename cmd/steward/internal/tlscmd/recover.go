package tlscmd

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/renew"
)

type recoverOptions struct {
	certificates.RecoverOptions
	validity, sign string
}

func recoverCommand() *command.Spec {
	o := new(recoverOptions)
	return &command.Spec{
		Name: "recover", Summary: "replace expired certificates, with or without a quorum",
		Help: `Restart nothing: open connections outlive their certificates, and new ones fail.
Run this command on one member after the other. It replaces the machine's expired certificates, waits for the
quorum once a majority has valid ones, and names the next machine. The exit code is 3 while any is left.`,
		Details: `An expired CA is renewed with the same key. Only then are etcd and the API server restarted.
The command needs no store, no API server and no running etcd.

With --kubernetes, it also renews the expired certificates of the control plane, the kubelet and root's
kubeconfig, and restarts the programs that have not loaded theirs.

With an offline CA:
   steward tls csr                               # on each member
   steward tls recover --sign etcd-requests      # on the CA's machine
   steward tls recover --answers etcd-requests   # on each member`,
		Examples: []string{"steward tls recover", "steward tls recover --ca etcd-ca --identity ca-identity.txt"},
		Flags: append(caFlags(&o.CA), validityFlag(&o.validity),
			command.Bool(&o.Kubernetes, "kubernetes", "also renew the certificates of Kubernetes, and restart its programs"),
			command.String(&o.sign, "sign", "`DIR` of requests to answer; an expired CA is renewed as ca.crt there"),
			command.String(&o.Answers, "answers", "`DIR` or file with the answers of an offline CA"),
			command.Bool(&o.NoRestart, "no-restart", "renew an expired CA's files, and leave the restarts to a second run"),
			command.Bool(&o.AllowOutage, "allow-outage", "restart etcd even if another order would keep the quorum"),
			newNamesFlag(&o.AllowNewNames), trustSubjectFlag(&o.TrustSubject)),
		Uses:      command.WhichEtcd | command.Asking | command.Opening | command.DryRun,
		Operation: certificates.RecoverOperation,
		Run:       o.run,
	}
}

// signForRecovery is `tls issue --csr` for a CA that may have expired.
func (o *recoverOptions) signForRecovery(ctx context.Context, s *command.Call) error {
	if err := rejectFlags(s, "with --sign", &o.Answers, &o.NoRestart, &o.AllowNewNames, &o.AllowOutage,
		&o.TrustSubject, &o.Kubernetes); err != nil {
		return err
	}
	b, err := (&batchOptions{ca: o.CA, validity: o.validity}).newBatch(ctx, s)
	if err != nil {
		return err
	}
	file, old := filepath.Join(o.sign, "ca.crt"), b.CA
	earlier, _ := probe.ReadCertificates(file)
	if b.CA, err = renew.RenewedCA(old, earlier); err != nil {
		return err
	}
	if err = b.Requests(o.sign); err == nil && !s.Flags.DryRun {
		err = pki.WriteFiles(pki.File{Path: file, Data: pki.EncodeCertificates(b.CA.Certificates()...)})
		if err == nil {
			err = b.Write()
		}
	}
	if err != nil {
		return err
	}
	return s.Answer(map[string]any{
		"certificates": b.Issued, "ca": file, "ca_renewed": b.CA != old, "dry_run": s.Flags.DryRun,
	}, func(p *term.Page) {
		printIssued(p, b.Issued)
		if s.Flags.DryRun {
			p.Line("dry run: nothing was written")
			return
		}
		if b.CA != old {
			p.Line("The CA was renewed. Replace its certificate with %s.", file)
		}
		p.Line("on each member: %s", hint.F("{steward tls recover --answers %s}", o.sign).Elsewhere())
	})
}

func (o *recoverOptions) run(ctx context.Context, s *command.Call) error {
	if s.Given(&o.sign) {
		return o.signForRecovery(ctx, s)
	}
	validity, err := parseValidity(s, o.validity)
	misused := rejectFlags(s, "without --answers", &o.AllowNewNames)
	if s.Given(&o.Answers) {
		misused = rejectFlags(s, "with --answers", &o.CA.Path, &o.CA.Key, &o.validity)
	}
	if o.Kubernetes {
		misused = cmp.Or(misused, rejectFlags(s, "with --kubernetes", &o.NoRestart))
	}
	if err = cmp.Or(err, misused); err != nil {
		return err
	}
	o.Validity = validity
	return certificates.Recover(ctx, s.Session, o.RecoverOptions)
}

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
