package membercmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/config"
	"etcd-steward/internal/host"
	"etcd-steward/membership"
	"etcd-steward/restore/move"
)

// finishMachine follows a change that has made this machine a member. A replaced machine has lost the members
// of its secondary clusters too, so they are replaced in turn, unless a flag has selected one etcd.
func finishMachine(ctx context.Context, s *command.Session, b membership.Basis) error {
	if b.Removes != 0 && !s.Given(&s.Flags.Etcd, &s.Flags.Endpoints) {
		for _, e := range etcdsWithoutData(s) {
			err := replaceSecondary(ctx, s, e)
			if err != nil {
				return fmt.Errorf("%s is a member again, but not %s: %w", b.Adds.Name, e.Member(), err)
			}
		}
	}
	noteControlPlane(s, b)
	tasks := FindMachineTasks(s)
	tasks.withoutData = etcdsWithoutData(s)
	if b.Removes != 0 {
		tasks.absent, tasks.oldHost = absentSecondaries(s), cmp.Or(move.HostsOf(b.Removed().PeerURLs)...)
	}
	noteTasks(s, tasks, FindDaemonTask(ctx, s))
	return nil
}

// replaceSecondary leaves an etcd alone that is no secondary, or that is set up for another address.
func replaceSecondary(ctx context.Context, s *command.Session, e *host.Workload) error {
	i := slices.IndexFunc(s.Config.Clusters, func(cl config.Cluster) bool { return cl.Secondary == e.Name })
	peerURL := cmp.Or(e.URLs("initial-advertise-peer-urls")...)
	if i < 0 || !address.IsHere(peerURL) {
		return nil
	}
	one, err := s.For(command.Target{Cluster: s.Config.Clusters[i].Name, Etcd: e.Name})
	if err != nil {
		return err
	}
	if s.JSON() { // a program reads one document
		one.Stdout = s.Stderr
	}
	s.Note("this machine has also lost its member of %s, which is next: %s", e.Name, replaceHint(e))
	o := &replaceOptions{changeOptions: changeOptions{again: replaceHint(e)}, peerURL: peerURL}
	return o.replace(ctx, one, e.Member())
}

// absentSecondaries returns the secondary clusters whose etcd is not set up here, for lack of a node kit.
func absentSecondaries(s *command.Session) []config.Cluster {
	m := s.Machine()
	return slices.DeleteFunc(slices.Clone(s.Config.Clusters), func(cl config.Cluster) bool {
		return cl.Secondary == "" || s.Config.EtcdOf(&cl, m) != nil
	})
}
