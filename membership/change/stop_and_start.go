package change

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

// stopRemoved stops the etcd of a member that was removed, and keeps it from starting.
func (l *local) stopRemoved(ctx context.Context) error {
	if err := l.checkRemoved(); err != nil {
		return err
	}
	return l.Control.Hold(ctx, l.etcd)
}

// setAside renames its data.
func (l *local) setAside(context.Context) error {
	if err := l.checkRemoved(); err != nil {
		return err
	}
	aside, err := l.renameData(l.Task, l.etcd, suffix(l.Plan))
	l.Output = map[string][]string{"aside": aside}
	return err
}

// checkRemoved wants this machine's etcd to be the one that the plan has removed.
func (l *local) checkRemoved() error {
	old := l.basis.Removed()
	if !isMember(l.etcd, old) {
		what := "no etcd"
		if e := l.etcd; e != nil {
			what = fmt.Sprintf("%s (%s)", e.Member(), strings.Join(e.URLs("initial-advertise-peer-urls"),
				","))
		}
		return fail.Refused(fmt.Errorf("this machine runs %s, not %s", what, old),
			"run it on the machine of the removed member")
	}
	return l.checkRemovedData(l.etcd, l.basis,
		"nothing was changed: this etcd is not the removed member's, whatever its name")
}

// checkStillRemoved allows these steps long after the removal: this machine's data have the IDs of the
// removed member, and the cluster does not know it. A name and an address may be a new member's by now, and a
// cluster that was restored with its old IDs may know the old one again. Without data nothing is certain,
// except that a run which could not report it may have renamed them.
func (l *local) checkStillRemoved(ctx context.Context) error {
	if err := l.checkRemoved(); err != nil {
		return err
	}
	c, err := l.look(ctx)
	switch {
	case err != nil:
		return fail.Hint(fmt.Errorf("cannot list the current members: %w", err),
			"--endpoints URL,... of members that can be reached from here, with their certificates")
	case c.ID != l.basis.ClusterID:
		return fmt.Errorf("the cluster that answers is %s, not the plan's %s", c.ID, l.basis.ClusterID)
	}
	if m, member := c.Member(l.basis.Removes); member {
		return fmt.Errorf("%s is a member of the cluster", m)
	}
	if _, err := l.Machine.Whose(l.etcd); err != nil && (!errors.Is(err, host.ErrNoIdentity) || !l.Again) {
		return fmt.Errorf("cannot determine which member this data directory belongs to: %w", err)
	}
	return nil
}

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
