package enroll

import (
	"context"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/cluster"
)

func (u *setupRun) shareProxy(context.Context) (err error) {
	if u.answers.Proxy, err = u.machine.ShareProxy(); u.answers.Proxy != nil {
		u.Note("using a proxy, here and in the units; to use none, set HTTPS_PROXY and HTTP_PROXY to empty values")
	}
	return err
}

func (u *setupRun) checkShare(context.Context) error {
	dir := store.Directory(u.Config.Store)
	if dir == "" {
		return nil
	}
	if u.machine.LocksLocally(dir) {
		u.Warn("other masters do not see the locks in %s: mount it without nolock, local_lock and nobrl", dir)
	}
	return setup.CheckShare(dir, u.result.DryRun)
}

// warnOfLayout refuses nothing: the backups are of use also for a restore by hand.
func (u *setupRun) warnOfLayout(context.Context) error {
	m := u.Machine()
	for i := range m.Etcds {
		err := cluster.CheckLayout(m, &m.Etcds[i])
		if err != nil {
			u.Warn("a restore would refuse this machine: %v; %s", err, fail.AdviceOf(err))
		}
	}
	return nil
}
