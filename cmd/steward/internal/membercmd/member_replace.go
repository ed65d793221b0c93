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
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
	"etcd-steward/restore/install"
)

type replaceOptions struct {
	changeOptions
	name, peerURL string
}

func replaceCommand(kit KitRestorer) *command.Spec {
	o := new(replaceOptions)
	o.kit = kit
	return &command.Spec{
		Name: "replace", Args: "MEMBER", Summary: "replace a dead member, at the same or at a new address",
		Help: `MEMBER is an ID, a name or a URL. The old member is removed, and the new one added as a
learner and promoted. On the new machine, this command does everything, and needs no store.`,
		Details: `Elsewhere, it prints a command for the new machine and waits for it. After an interruption,
the same command resumes. A member that still answers is replaced only with --force REASON. The new machine
then replaces its members of its other etcds too, unless --etcd or --endpoints selects one. An empty
machine is offered its node kit first.`,
		Examples: []string{
			"steward member replace m3",
			"steward member replace m3 --peer-url https://10.0.0.9:2380",
		},
		Flags: o.flags(append(o.kind.flags(),
			command.String(&o.peerURL, "peer-url", "peer `URL` of the new member (default: that of the old one)"),
			command.String(&o.name, "name", "`NAME` of the new member (default: that of the old one)"),
			o.noWaitFlag())...),
		Uses:    changeGroups | command.Opening,
		Infer:   true,
		Changes: command.ChangesSystem,
		Run: func(ctx context.Context, s *command.Session) error {
			return o.replace(ctx, s, s.Arg(0))
		},
	}
}

func (o *replaceOptions) replace(ctx context.Context, s *command.Session, who string) error {
	return o.changeMembers(ctx, s, request{
		kind: membership.KindReplace, op: host.Replace, member: who, peerURL: o.peerURL,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Replace(membership.Replacement{Who: who, Name: o.name, PeerURL: o.peerURL})
		},
		matches: func(b membership.Basis) bool {
			old := b.Removed()
			return b.Adds != nil && means(b, who, old.ID) && b.Adds.Name == cmp.Or(o.name, old.Name) &&
				address.Same(b.Adds.PeerURL, cmp.Or(o.peerURL, cmp.Or(old.PeerURLs...)))
		},
	})
}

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
		hosts := install.HostsOf([]string{peerURL})
		sameHost := slices.Equal(hosts, install.HostsOf([]string{b.Adds.PeerURL}))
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
