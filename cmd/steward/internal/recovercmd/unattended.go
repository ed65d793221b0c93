package recovercmd

import (
	"context"

	"etcd-steward/cmd/internal/recovery/heal"
	"etcd-steward/cmd/internal/recovery/pod"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
)

// Heal returns `steward member heal`.
func Heal() *command.Spec {
	o := new(heal.Healer)
	return &command.Spec{
		Name: "heal", Summary: "rejoin this master's member if it has lost its data, as configured",
		Help: `steward-heal.service runs this, and stewardd reports the result. It does nothing unless the
cluster has heal: {enabled: true}, and it never asks.`,
		Details: `While the other members have a quorum, it replaces an empty data directory, a damaged one that
goes no further than theirs, and a cluster that began empty here and has only the start-up objects of
Kubernetes. The old data is renamed. In every other case it changes nothing, says why, and exits with 4.
docs/operate/healing.md explains it.`,
		Examples:  []string{"steward member heal --dry-run"},
		Flags:     []*command.Flag{command.Bool(&o.Watch, "watch", "keep looking, for every cluster that enables it")},
		Uses:      command.Store | command.Etcd | command.State | command.DryRun,
		Operation: o.Operation(),
		Run:       func(ctx context.Context, s *command.Call) error { return o.Run(ctx, s.Session) },
	}
}

// Start returns `steward member start`.
func Start() *command.Spec {
	o := new(pod.Options)
	return &command.Spec{
		Name: "start", Args: "[ETCD...]", AnyArgs: true,
		Summary: "in a pod: start etcd on sound data, or else rejoin or wait",
		Usage:   "steward member start [flags] -- etcd [etcd's flags]",
		Help: `Put it before etcd's own command. It reads etcd's flags and variables, checks the data, and
becomes etcd. A member that has lost its data joins the others again.`,
		Details: `It does only what loses nothing, and otherwise waits and says why. Old data is renamed. A member
joins as a learner, which stewardd promotes if its cluster has heal: {promote: true}.

If all members prove to be empty, the one with the lowest peer URL founds a cluster: from the newest restore
point with --restore, or an empty one with --new if the store has no backup. Beside a running member, --dry-run
says whether it could heal. docs/operate/pods.md explains it.`,
		Examples: []string{"steward member start --restore -- etcd --config-file etcd.yaml"},
		Flags: []*command.Flag{
			command.Bool(&o.MayFound, "new", "begin an empty cluster if all members and the store are empty"),
			command.Bool(&o.MayRestore, "restore", "restore the newest point if all members are empty"),
			command.String(&o.Origin, "restore-from", "copy the cluster of the store at `URL` if all members and "+
				"the own store are empty"),
			command.Bool(&o.PassesFlags, "passes-flags", "vouch that a wrapper of etcd passes its arguments on"),
			command.String(&o.CopyTo, "copy-to", "only copy this program into `DIR`, for an init container"),
		},
		Uses: command.Reading | command.Etcd | command.DryRun,
		// It ends as etcd, and so only its restores are in the audit log.
		Changes: session.ChangesSystem, OnlyShows: func() bool { return true },
		RunBare: func(ctx context.Context, c *command.Call) error { return pod.Start(ctx, c.Session, *o, c.Arguments) },
	}
}
