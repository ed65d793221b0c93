package change

import (
	"context"
	"errors"

	"etcd-steward/internal/host"
)

// stopReplaced stops the etcd of the replaced member on its own machine, where it may still run or be
// restarted again and again.
func (l *local) stopReplaced(ctx context.Context) error {
	if !isMember(l.etcd, l.basis.Removed()) {
		return nil // the check of the machine reports what is in the way
	}
	if l.isStray(l.etcd, l.basis) {
		// At the member's address, it misleads clients. One on localhost can wait for the checks.
		if !l.etcd.Bare() && l.mayStopStray(ctx) == nil {
			return l.Control.Hold(ctx, l.etcd)
		}
		return nil
	}
	id, err := l.Machine.Whose(l.etcd)
	if err != nil && !errors.Is(err, host.ErrNoIdentity) {
		return err
	}
	if err == nil && id != identity(l.basis, l.basis.Removes) {
		return nil
	}
	if errors.Is(err, host.ErrNoIdentity) && l.etcd.Bare() {
		return nil // only its name is the member's, and it may lack the certificates for a survey
	}
	if _, err := l.survey(ctx); err != nil {
		return err
	}
	return l.Control.Hold(ctx, l.etcd)
}

// resumeReplaced lets it start again, if it is still a member.
func (l *local) resumeReplaced(ctx context.Context) error {
	c, err := l.look(ctx)
	if err != nil {
		return err
	}
	old := l.basis.Removed()
	if !isMember(l.etcd, old) || l.isStray(l.etcd, l.basis) {
		return nil
	}
	if _, member := c.Member(old.ID); !member {
		l.Say("%s was removed: its etcd stays stopped", old.Short())
		return nil
	}
	_, err = l.Machine.Whose(l.etcd)
	if errors.Is(err, host.ErrNoIdentity) && l.etcd.Value("initial-cluster-state") != "existing" {
		l.Say("%s has no data, and would start an empty cluster: its etcd stays stopped", old.Short())
		return nil
	}
	return l.startEtcd(ctx)
}

func (l *local) startEtcd(ctx context.Context) error {
	if err := l.Control.Release(ctx, l.etcd); err != nil {
		return err
	}
	// The kubelet first asks its API server, which may be this machine's, and waiting for this etcd.
	err := l.Control.WakeKubelet(ctx, l.Say, l.etcd)
	if err != nil {
		return err
	}
	return l.Control.Begin(ctx, l.etcd)
}
