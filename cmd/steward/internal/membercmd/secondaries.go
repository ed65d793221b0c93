package membercmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/membership"
	"etcd-steward/restore/install"
)

// finishMachine follows a change that has made this machine a member. A replaced machine has lost the members
// of its other etcds too, so they are replaced in turn, unless a flag has selected one etcd. force is the
// reason that was given for the first change.
func finishMachine(ctx context.Context, s *command.Session, b membership.Basis, force string) error {
	var err error
	if b.Removes != 0 && !s.Given(&s.Flags.Etcd, &s.Flags.Endpoints) {
		err = replaceOthers(ctx, s, b, force)
	}
	noteControlPlane(s, b)
	awaitControlPlane(ctx, s, b)
	tasks := FindMachineTasks(s)
	tasks.withoutData = etcdsWithoutData(s)
	if b.Removes != 0 {
		tasks.corrupt = isCorrupt(ctx, s, b)
		tasks.absent, tasks.oldHost = absentSecondaries(s), cmp.Or(install.HostsOf(b.Removed().PeerURLs)...)
	}
	noteTasks(s, tasks, FindDaemonTask(ctx, s))
	return err
}

// replaceOthers leaves an etcd alone that is set up for another address than the new member's. It fails only
// for a configured cluster: another etcd may have had no member on the old machine.
func replaceOthers(ctx context.Context, s *command.Session, b membership.Basis, force string) error {
	for _, e := range etcdsWithoutData(s) {
		target := command.Target{Cluster: secondaryOf(s.Config, e), Etcd: e.Name}
		peerURL := cmp.Or(e.URLs("initial-advertise-peer-urls")...)
		sameHost := slices.Equal(install.HostsOf([]string{peerURL}), install.HostsOf([]string{b.Adds.PeerURL}))
		if !address.IsHere(peerURL) || target.Cluster == "" && !sameHost {
			continue
		}
		o := &replaceOptions{peerURL: peerURL}
		o.again, o.force = replaceHint(e), force
		err := o.replaceInTurn(ctx, s, target, e)
		switch {
		case err == nil:
		case target.Cluster != "" || ctx.Err() != nil:
			return fmt.Errorf("%s is a member again, but not %s: %w", b.Adds.Name, e.Member(), err)
		default:
			s.Warn("%s is not replaced: %v", e.Member(), err)
		}
	}
	return nil
}

// secondaryOf returns the name of the configured cluster of a further etcd, or "".
func secondaryOf(cfg *config.Config, e *host.Workload) string {
	for _, cl := range cfg.Clusters {
		if cl.Secondary == e.Name {
			return cl.Name
		}
	}
	return ""
}

func (o *replaceOptions) replaceInTurn(ctx context.Context, s *command.Session, t command.Target,
	e *host.Workload,
) error {
	one, err := s.For(t)
	if err == nil {
		err = command.AskStoreForEtcd(ctx, one)
	}
	if err != nil {
		return err
	}
	if s.JSON() { // a program reads one document
		one.Stdout = s.Stderr
	}
	s.Note("this machine has also lost its member of %s, which is next: %s", e.Name, o.again)
	return o.replace(ctx, one, e.Member())
}

// absentSecondaries returns the secondary clusters whose etcd is not set up here, for lack of a node kit.
func absentSecondaries(s *command.Session) []config.Cluster {
	m := s.Machine()
	return slices.DeleteFunc(slices.Clone(s.Config.Clusters), func(cl config.Cluster) bool {
		return cl.Secondary == "" || s.Config.EtcdOf(&cl, m) != nil
	})
}
