package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/status"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/planstore"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/cadir"
	"etcd-steward/membership/pki/issue"
)

func tlsRenewCommand() *cli.Command {
	return &cli.Command{
		Name: "renew", Usage: "renew this machine's certificates that are due, as configured",
		Description: `steward-renew.timer runs this every hour, and stewardd reports the result. It does nothing unless
a cluster in the configuration has renew: {enabled: true}. A certificate is due when a third of its lifetime is left.

Examples:
   steward tls renew`,
		Action: command.Configured(tlsRenew),
	}
}

func tlsRenew(ctx context.Context, s *command.Session) (failed error) {
	clusters := s.Config.Clusters
	if s.ClusterName() != "" || s.IsSet("etcd") {
		cl, err := s.Cluster()
		if err != nil {
			return err
		}
		clusters = []config.Cluster{*cl}
	}
	out := struct {
		Enabled      bool                `json:"enabled"`
		Certificates []issue.Certificate `json:"certificates"`
	}{Certificates: []issue.Certificate{}}
	for _, cl := range clusters {
		if !cl.Renew.Enabled {
			continue
		}
		s.Inferred = map[string]string{"cluster": cl.Name}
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

// renewCluster loads the CA even if nothing is due, so that a missing key is reported months in advance.
func renewCluster(ctx context.Context, s *command.Session, cl *config.Cluster) ([]issue.Certificate, error) {
	m, name := host.Detect("/"), s.String("etcd")
	if e := m.EtcdAt(cl.Endpoints); name == "" && e != nil {
		name = e.Name
	}
	e, err := m.Etcd(name)
	if err != nil && (name != "" || len(m.Etcds)+len(m.Missed) > 0) { // else it has API servers only
		return nil, err
	}
	const hint = "name the CA and its key in the configuration: renew: {ca: FILE, ca_key: FILE}"
	path := cl.Renew.CA
	if path == "" {
		if path, err = cadir.OnMachine(m, name, cl.Renew.CAKey == ""); fail.ExitCode(err) == fail.Usage {
			err = errors.New("key of etcd's CA not found on this machine")
		}
		if err != nil {
			return nil, fail.Refused(err, hint)
		}
	}
	b := &issue.Batch{Now: time.Now(), Validity: time.Duration(cl.Renew.Validity), Warn: s.Note}
	b.CA, err = cadir.Load(path, cadir.Options{Key: cl.Renew.CAKey, Identities: s.Identities})
	if err != nil {
		return nil, fail.Refused(err, hint)
	}
	return b.RenewDue(ctx, m, e, func(left time.Duration) error {
		refuse := refuseDuringPlan
		if left < urgentRenewal {
			refuse = refuseDuringOwnPlan
		}
		if err := refuse(ctx, s); err != nil {
			return err
		}
		_, err := surveyForIssue(ctx, s, b)
		return err
	})
}

const (
	// urgentRenewal is the time before an expiry from which the store alone cannot hold up a renewal.
	urgentRenewal = 14 * 24 * time.Hour
	// presumedOpen is the age up to which a joined plan counts as open if the store cannot tell.
	presumedOpen = 7 * 24 * time.Hour
)

// refuseDuringOwnPlan refuses while the plan that this machine has joined last is open.
func refuseDuringOwnPlan(ctx context.Context, s *command.Session) error {
	runner, err := planstore.Offline(s.StateDir(), s.Note)
	if err != nil {
		return err
	}
	own, err := runner.Local().Kept()
	if own == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	open := time.Since(own.Made) < presumedOpen
	if all, err := openPlans(ctx, s); err == nil {
		if st, err := all.store.Status(ctx, own.ID); err == nil && st.Problem == "" {
			open = !st.Phase.Finished()
		}
	}
	if open {
		return refuseRenewal(own.ID)
	}
	return nil
}

// refuseDuringPlan refuses while a plan is open. TLS plans and restores replace the same files.
func refuseDuringPlan(ctx context.Context, s *command.Session) error {
	all, err := openPlans(ctx, s)
	if err != nil {
		return err
	}
	id, err := all.store.Newest(ctx)
	if errors.Is(err, planstore.ErrNoPlan) {
		return nil
	} else if err != nil {
		return err
	}
	st, err := all.store.Status(ctx, id)
	if err != nil || st.Phase.Finished() {
		return err
	}
	return refuseRenewal(id)
}

func refuseRenewal(id string) error {
	return fail.Refused(fmt.Errorf("certificates are not renewed while plan %s is open", id),
		"finish it or roll it back: steward plan status "+id)
}
