package setup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/planstore"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/renew"
)

// A Renewal is the machine whose certificates are renewed.
type Renewal struct {
	Machine  *host.Machine
	Etcd     string // its name on the machine; "" for the one at the cluster's endpoints
	StateDir string // has the plans that the machine has joined
	Now      time.Time
	// Identities decrypt the CA's key.
	Identities func() ([]age.Identity, error)
	// Plans opens the store, and Survey calls [renew.Batch.Survey] and compares the clocks. Both are called
	// only if a certificate is due.
	Plans  func(context.Context) (*planstore.Store, error)
	Survey func(context.Context, *renew.Batch) error
	Say    func(format string, a ...any)
}

// Renew renews the certificates that are due, and returns them. It loads the CA even if none is due, so that
// a missing key is reported months in advance.
func (s Renewal) Renew(ctx context.Context, cl *config.Cluster) ([]renew.Certificate, error) {
	m, name := s.Machine, s.Etcd
	if e := m.EtcdAt(cl.Endpoints); name == "" && e != nil {
		name = e.Name
	}
	e, err := m.Etcd(name)
	if err != nil && (name != "" || len(m.Etcds)+len(m.Missed) > 0) { // else it has API servers only
		return nil, err
	}
	const advice = "name the CA and its key in the configuration: renew: {ca: FILE, ca_key: FILE}"
	path := cl.Renew.CA
	if path == "" {
		if path, err = pki.CAOnMachine(m, name, cl.Renew.CAKey == ""); fail.ExitCode(err) == fail.Usage {
			err = errors.New("key of etcd's CA not found on this machine")
		}
		if err != nil {
			return nil, fail.Refused(err, advice)
		}
	}
	b := &renew.Batch{
		Now: s.Now, Validity: time.Duration(cl.Renew.Validity), Daemon: config.DaemonClusters, Warn: s.Say,
	}
	b.CA, err = pki.LoadCA(path, pki.KeyOptions{Key: cl.Renew.CAKey, Identities: s.Identities})
	if err != nil {
		return nil, fail.Refused(err, advice)
	}
	return b.RenewDue(ctx, m, e, func(left time.Duration) error {
		if err := s.checkPlans(ctx, left); err != nil {
			return err
		}
		return s.Survey(ctx, b)
	})
}

const (
	// urgentRenewal is the time before an expiry from which the store alone cannot hold up a renewal.
	urgentRenewal = 14 * 24 * time.Hour
	// presumedOpen is the age up to which a joined plan counts as open if the store cannot tell.
	presumedOpen = 7 * 24 * time.Hour
	// renewalStoreTimeout bounds the wait for the store before an urgent renewal.
	renewalStoreTimeout = 2 * time.Minute
)

// checkPlans refuses while a plan is open: TLS plans and restores replace the same files. left is the time
// until the first certificate expires.
func (s Renewal) checkPlans(ctx context.Context, left time.Duration) error {
	if left < urgentRenewal {
		return s.checkOwnPlan(ctx)
	}
	all, err := s.Plans(ctx)
	if err != nil {
		return err
	}
	current, err := all.Current(ctx)
	if err != nil || !current.Open {
		return err
	}
	return refuseRenewal(current.ID)
}

// checkOwnPlan refuses while the plan that this machine has joined last is open.
func (s Renewal) checkOwnPlan(ctx context.Context) error {
	runner, err := planstore.Offline(s.StateDir, s.Say)
	if err != nil {
		return err
	}
	own, err := runner.Local().Kept()
	if own == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, renewalStoreTimeout)
	defer cancel()
	open := s.Now.Sub(own.Made) < presumedOpen
	if all, err := s.Plans(ctx); err == nil {
		if st, err := all.Status(ctx, own.ID); err == nil && st.Problem == "" {
			open = !st.Phase.Finished()
		}
	}
	if open {
		return refuseRenewal(own.ID)
	}
	return nil
}

func refuseRenewal(id string) error {
	return fail.Refused(fmt.Errorf("certificates are not renewed while plan %s is open", id),
		hint.F("finish it or roll it back: {steward plan status %s}", id))
}
