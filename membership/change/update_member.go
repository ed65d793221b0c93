package change

import (
	"context"
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/membership"
)

// updateMember tells the cluster the new peer URLs of a member.
func (j *job) updateMember(ctx context.Context) error {
	if err := j.awaitCalm(ctx); err != nil {
		return err
	}
	return j.setPeerURLs(ctx, j.basis.Updates.PeerURLs)
}

// restoreURLs tells it the old ones again.
func (j *job) restoreURLs(ctx context.Context) error {
	m := j.basis.Updated()
	if m.ID == 0 {
		return fmt.Errorf("plan %s lacks the member that it updates", j.Plan.ID)
	}
	j.isUndoing = true
	return j.setPeerURLs(ctx, m.PeerURLs)
}

func (j *job) setPeerURLs(ctx context.Context, urls []string) error {
	r := j.retry("updating the peer URL", j.pace.Add, j.survey)
	for r.next(ctx) {
		m, ok := r.cluster.Member(j.basis.Updates.ID)
		if !ok || address.SameSet(m.PeerURLs, urls) {
			return nil
		}
		_, r.err = j.voters(r.cluster).MemberUpdate(ctx,
			&pb.MemberUpdateRequest{ID: uint64(m.ID), PeerURLs: urls})
		if final(r.err) {
			break
		}
	}
	return r.err
}

// readdress writes a member's new URLs into its machine's configuration, and restarts etcd.
func (l *local) readdress(ctx context.Context) error {
	if err := l.checkUpdated(); err != nil {
		return err
	}
	to := l.basis.Updates
	settings := map[string]string{"initial-advertise-peer-urls": strings.Join(to.PeerURLs, ",")}
	at, err := l.listenAt("listen-peer-urls", to.PeerURLs)
	if err != nil {
		return err
	}
	if len(at) > 0 {
		settings["listen-peer-urls"] = strings.Join(at, ",")
	}
	if len(to.ClientURLs) > 0 {
		settings["advertise-client-urls"] = strings.Join(to.ClientURLs, ",")
		if at, err = l.listenAt("listen-client-urls", to.ClientURLs); err != nil {
			return err
		}
		if len(at) > 0 { // this machine's own clients keep the old ones
			settings["listen-client-urls"] = strings.Join(append(l.etcd.URLs("listen-client-urls"), at...),
				",")
		}
	}
	if l.runsWith(ctx, settings) {
		l.Say("etcd has that address already, and keeps running")
		l.Output = Configured{Etcd: l.etcd.Name}
		return nil
	}
	return l.restart(ctx, func() error {
		edits, err := control.Configure(l.Machine, l.etcd, settings, l.Plan.ID)
		if err == nil {
			l.Output = Configured{Etcd: l.etcd.Name, Edits: edits}
		}
		return err
	})
}

// runsWith reports whether a cluster's only member has these settings and listens at its new peer URLs, as
// after `member update` has changed its machine's files. A client URL would be published only by a restart.
func (l *local) runsWith(ctx context.Context, settings map[string]string) bool {
	to := l.basis.Updates
	for flag, value := range settings {
		if l.etcd.Value(flag) != value {
			return false
		}
	}
	open, err := address.Listening(ctx, to.PeerURLs)
	return err == nil && len(open) == len(to.PeerURLs) && len(to.ClientURLs) == 0 && len(l.basis.Members) == 1
}

// listenAt returns at which further URLs etcd must listen to serve these, which must lead to this machine.
func (l *local) listenAt(flag string, urls []string) (at []string, err error) {
	for _, u := range urls {
		if err := address.CheckHere(u); err != nil {
			return nil, err
		}
		if listens(append(l.etcd.URLs(flag), at...), u) {
			continue
		}
		own, err := listenURL(u)
		if err != nil {
			return nil, err
		}
		all, err := withOutside([]string{own}, u, l.basis)
		if err != nil {
			return nil, err
		}
		at = append(at, all...)
	}
	return at, nil
}

func (l *local) readdressBack(ctx context.Context) error {
	if err := l.checkUpdated(); err != nil {
		return err
	}
	return l.restart(ctx, func() error {
		_, err := l.revert(l.foundInEtcd)
		return err
	})
}

// checkUpdated wants this machine's etcd to be the member whose address changes.
func (l *local) checkUpdated() error {
	m := l.basis.Updated()
	if m.ID != 0 && (isMember(l.etcd, m) ||
		isMember(l.etcd, membership.Spec{PeerURLs: l.basis.Updates.PeerURLs})) {
		return nil
	}
	return errors.New("the etcd of this machine is not the member whose address changes")
}

// relaunch calls change, unless it is nil, and restarts a workload. That does not stay down if this process
// is killed.
func (l *local) relaunch(ctx context.Context, w *host.Workload, change func() error) error {
	if err := l.Control.Relaunch(ctx, w, l.Say, change); err != nil || w.Kind != host.Unit {
		return err
	}
	return l.Control.Start(ctx, w) // it runs already: this waits until systemd considers it ready
}

// restart calls change and restarts the etcd whose address the plan changes. It waits until the cluster knows
// etcd by its name and it has opened its database. It returns an error if etcd has become something else.
func (l *local) restart(ctx context.Context, change func() error) error {
	dir, err := l.etcd.DataDir()
	if err != nil {
		return err
	}
	if err := l.relaunch(ctx, l.etcd, change); err != nil {
		return err
	}
	id := l.basis.Updates.ID
	r := l.retry("waiting until etcd runs again", l.pace.Start,
		func(ctx context.Context) (*membership.Cluster, error) {
			// First, as a member that began a cluster of its own can make every survey fail.
			if err := l.Control.Astray(ctx, l.etcd, identity(l.basis, id)); err != nil {
				return &membership.Cluster{}, err
			}
			return l.look(ctx)
		})
	for r.next(ctx) {
		pid, err := disk.Holder(l.Machine.Path(dir))
		if err == nil && pid == 0 {
			err = errors.New("no process has its database open")
		}
		if err == nil {
			m, _ := r.cluster.Member(id)
			err = checkName(l.etcd, m.Spec) // published after the start
		}
		if err == nil {
			return nil
		}
		r.err = err
	}
	return fail.Hint(r.err, startHint(l.Plan))
}
