package recovercmd

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/heal"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/recovery/pod"
	"etcd-steward/cmd/internal/recovery/remote"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/platform"
)

// shared are the flags that the steps inherit.
const shared = command.Reading | command.Changing | command.Spool | command.State | command.Restoring |
	command.Serving

type options struct {
	hosts, gone, wiped []string
	use                string

	point         command.PointOptions
	file          string
	moves, caKeys []string

	cardFile, keysFile, planCodeFile, joinCodeFile string
	newCode                                        bool

	here local.Machine
}

// Command returns `steward recover`.
func Command() *command.Spec {
	o := new(options)
	return &command.Spec{
		Name: "recover", Summary: "find out what has happened to the cluster, and make it whole again",
		Help: `Run it as root on any master, or name all of them with --ssh. It says what has happened and
what a repair would lose, asks, and goes on until the cluster is whole. Typed again, it continues.`,
		Details: `It starts a stopped etcd, renews expired certificates, frees a full database, rejoins a master
that has lost its data, gives a new machine the place of a dead master, or restores the cluster from the best
disk or the store. Each step is a command that it prints, with that command's checks and rollback. No data is
deleted. While the others have a quorum, a --map of one dead member names its successor, and restores nothing.

--yes never declares a master gone, never chooses between histories, never accepts a salvage or a map, and
never continues a restore that was given up before further writes. That takes --gone, --wiped, --use, --map or
the plan's restore point. With --ssh, this machine reads the identity, the card, the codes and the keys, and
all other paths are those of the masters.

Exits with 0 if the cluster is whole, with 3 if the next step is on another machine, the control plane fails or
Kubernetes has not reconciled, and with 4 if it needs an answer or cannot repair what it has found.`,
		Examples: []string{
			"steward recover", "steward recover --ssh m1,m2,m3 --card-file recovery-card.txt",
			`steward recover --to-time "10 minutes ago"`,
		},
		Flags: o.flags(),
		Uses:  shared | command.DryRun, ChecksCluster: true, Configure: session.AllowMissingEtcd,
		Changes: session.ChangesSystem, OnlyShows: func() bool { return !o.here.Changed },
		RunBare: o.run,
	}
}

func (o *options) flags() []*command.Flag {
	p := &o.point
	return append([]*command.Flag{
		command.List(&o.hosts, "ssh", "`HOSTS` of all masters, to do everything from here").Carried(),
		command.String(&o.cardFile, "card-file", "`FILE` with the recovery card, for empty machines").Carried(),
		command.String(&p.Time, "to-time", "go back to this `TIME`, as in \"2006-01-02 15:04\" or -15m"),
		command.List(&o.gone, "gone", "`MASTERS` to do without, whose etcd is lost or permanently disabled").Carried(),
		command.List(&o.wiped, "wiped", "`MASTERS` that have lost their data, and will take part").Carried(),
	}, command.Rare(
		command.String(&o.use, "use", "`HISTORY` to keep if there are several: store, or a member's name"),
		command.String(&p.Revision, "to-revision", "go back to this `REVISION`"),
		command.String(&p.ID, "id", "go back to the snapshot `BACKUP` alone"),
		command.String(&p.Timeline, "timeline", "the `TIMELINE` of that point, if several have it"),
		command.String(&o.file, "from-file", "restore the snapshot, archive or data directory at this `PATH`"),
		command.List(&o.moves, "map", "`LIST` of the members' new names and addresses: m1=n1@10.1.0.11,..."),
		command.List(&o.caKeys, "ca-key", "`FILES` with private keys of authorities, if the node kits lack them"),
		command.String(&o.keysFile, "s3-keys-file", "`FILE` with the S3 keys of stewardd, for empty machines").Carried(),
		command.String(&o.planCodeFile, "code-file", "`FILE` with the code of the open plan [$"+session.CodeVariable+"]"),
		command.String(&o.joinCodeFile, "join-code-file", "`FILE` with the join code of steward setup").Carried(),
		command.Bool(&o.newCode, "new-code", "replace the join code, if it is needed and lost"),
	)...)
}

// pointFlags name a point in the store.
func (o *options) pointFlags() []command.Variable {
	return []command.Variable{&o.point.Time, &o.point.Revision, &o.point.ID, &o.point.Timeline}
}

// Agent returns the command that --ssh starts on each host.
func Agent() *command.Spec {
	here := new(local.Machine)
	return &command.Spec{
		Name: remote.AgentName, Hidden: true, Summary: "take the steps of steward recover --ssh on this machine",
		Uses: shared, ChecksCluster: true, Configure: session.AllowMissingEtcd,
		Changes: session.ChangesSystem, OnlyShows: func() bool { return !here.Changed },
		RunBare: func(ctx context.Context, c *command.Call) error {
			begin := func(flags session.Shared, attended bool, person io.ReadWriter) remote.Worker {
				s := c.Step(c.Operation, flags)
				s.Stdin, s.Stdout, s.Stderr, s.Person.IsRemote = person, person, person, attended
				here.Base = s
				return here
			}
			return remote.Serve(ctx, c.Stdin, c.Stdout, begin)
		},
	}
}

// maxHosts is more than any etcd cluster should have.
const maxHosts = 15

func (o *options) check(c *command.Call) error {
	for i, name := range o.hosts {
		err := remote.CheckName(name)
		switch {
		case err != nil:
			return c.Usage("--ssh: %w", err)
		case slices.Contains(o.hosts[:i], name):
			return c.Usage("--ssh names %s twice", name)
		}
	}
	both := slices.IndexFunc(o.gone, func(name string) bool { return slices.Contains(o.wiped, name) })
	hasPoint := c.Given(o.pointFlags()...)
	switch {
	case len(o.hosts) > maxHosts:
		return c.Usage("--ssh takes at most %d hosts", maxHosts)
	case len(o.hosts) == 0 && !platform.Linux:
		return fail.New(fail.Usage, errors.New("this machine is no master"), hint.F("{steward recover --ssh HOSTS}"))
	case both >= 0:
		return c.Usage("%s is in both --gone and --wiped", o.gone[both])
	case hasPoint && o.file != "":
		return c.Usage("--from-file cannot be combined with a restore point")
	case o.use != "" && (hasPoint || o.file != "" || len(o.moves) > 0):
		return c.Usage("--use cannot be combined with a restore point, a file or a map")
	case o.newCode && o.joinCodeFile != "":
		return c.Usage("--new-code and --join-code-file are mutually exclusive")
	}
	return nil
}

func (o *options) run(ctx context.Context, c *command.Call) error {
	if err := o.check(c); err != nil {
		return err
	}
	o.takeCardFromConfig(c)
	started, err := o.findPod(c)
	if err != nil {
		return err
	}
	if started != nil {
		return o.recoverPod(ctx, c, started)
	}
	r := &run{Call: c, options: o, person: &person{Call: c}}
	r.wishes = recovery.Wishes{Wiped: o.wiped, Use: o.use, Mapped: len(o.moves) > 0}
	r.wishes.MapSize = membersIn(o.moves)
	r.wishes.Insists = o.use != ""
	r.wishes.Point = strings.Join(c.Repeat(append(o.pointFlags(), &o.file, &o.moves)...), " ")
	err = r.readPoint()
	if err == nil {
		err = r.readFiles(ctx)
	}
	if err != nil {
		return err
	}
	defer r.disconnect()
	err = r.connect(ctx)
	if err != nil {
		return err
	}
	err = r.makeWhole(ctx)
	for _, m := range r.masters {
		if m.Worker == &o.here && m.lent.Keys.ID != "" {
			c.Sources.Keys = m.lent.Keys // for the entry in the audit log
		}
	}
	return err
}

// readPoint fixes a relative time for the whole run.
func (r *run) readPoint() (err error) {
	o := r.options
	r.at, err = o.point.Point(r.Call)
	r.rewind = local.Rewind{
		ID: r.at.ID, Revision: r.at.Revision, Time: r.at.Time, Timeline: r.at.Timeline,
		IsNamed: o.point.IsNamed(), File: o.file, Map: o.moves,
	}
	r.wishes.Revision, r.wishes.PointFlags = int64(r.at.Revision), r.Words(r.rewind.Flags()...)
	r.wishes.Snapshot, r.wishes.Time = string(r.at.ID), r.at.Time
	r.wishes.Move, r.wishes.HasFile = r.onlyMove(), o.file != ""
	r.wishes.HasIdentity = r.Given(&r.Flags.Identities)
	// A member that keeps its name on a new machine is gone only from the old one.
	for _, name := range o.gone {
		keepsName := func(entry string) bool { return strings.Contains(entry, "="+name+"@") }
		if slices.ContainsFunc(o.moves, keepsName) {
			r.rewind.Gone = append(r.rewind.Gone, name)
		} else {
			r.wishes.Gone = append(r.wishes.Gone, name)
		}
	}
	return err
}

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
		RunBare: func(ctx context.Context, c *command.Call) error {
			return pod.Start(ctx, c.Session, *o, c.Arguments)
		},
	}
}
