package restorecmd

import (
	"context"
	"os"
	"slices"
	"strconv"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/drill"
	"etcd-steward/restore/planner"
	"etcd-steward/restore/survivor"
)

// Command returns `steward restore`. With flags and no command, it restores this machine's data directory.
func Command() *command.Spec {
	g := dataDirCommand()
	g.Name, g.Command, g.Summary = "restore", "restore", "restore a whole cluster by plan, or one member offline"
	g.Usage = `steward restore COMMAND [flags] [arguments]
steward restore --to-time TIME [flags]`
	g.Help, g.Details, g.Examples = "The second form is the same as `steward restore data-dir`.", "", nil
	g.Commands = []*command.Spec{
		planCommand(), runCommand(), statusCommand(), rollbackCommand(), dataDirCommand(), verifyCommand(),
		survivorCommand(), kitCommand(),
	}
	return g
}

const drillEtcdName = "drill-etcd"

// Children returns the hidden commands that restores and drills start. etcd and bbolt can end their process,
// and so each has one of its own.
func Children() []*command.Spec {
	return []*command.Spec{{
		Name: source.ServeName, Hidden: true, Args: "[MEMBER]", Summary: "replay the log of a copied data directory",
		RunBare: func(ctx context.Context, c *command.Call) error { return survivor.Serve(ctx, c.Arg(0)) },
	}, {
		Name: source.CheckerName, Hidden: true, Args: "FILE", Summary: "print the damage of a db file",
		RunBare: func(ctx context.Context, c *command.Call) error {
			return survivor.CheckDatabase(ctx, c.Arg(0), c.Stdout)
		},
	}, {
		Name: drillEtcdName, Hidden: true, Args: "REVISION", Summary: "serve the data directory of a drill",
		RunBare: func(ctx context.Context, c *command.Call) error {
			return drill.Serve(ctx, c.Arg(0), c.Stdout)
		},
	}}
}

func kitCommand() *command.Spec {
	o := new(planner.KitOptions)
	return &command.Spec{
		Name: "kit", Summary: "put a master's certificates and files on an empty machine",
		Help: `Restores certificates, configurations and manifests, and starts what ran on that host, except
for etcd, which waits for data. Then it prints what is missing, and the next command.`,
		Details: `The kit must be signed by its host. It changes only the places of etcd, Kubernetes and the
container runtime, and keeps the files that it replaces. Expired certificates are issued again; without the
key of their authority, signing requests are written.

With --to DIR, it only writes everything below an empty directory. With --map, the kit is rewritten for other
names and addresses; the command is the same on all new machines. See docs/restore/new-machines.md.`,
		Examples: []string{
			`steward restore kit --host m2 --dry-run --store s3://backups/prod \
  --identity steward-identity.txt`,
			"steward restore kit --map m1=n1@10.1.0.11,m2=n2@10.1.0.12,m3=n3@10.1.0.13",
		},
		Flags: []*command.Flag{
			command.String(&o.Host, "host", "`NAME` of the host whose kit is restored").DefaultText("this machine's"),
			command.String(&o.ID, "id", "`ID` of an older version").DefaultText("the newest"),
			command.String(&o.To, "to", "write to an empty `DIR` instead of the machine"),
			command.Bool(&o.Check, "check",
				"only check whether this kit and the newest backup can restore an empty machine"),
			command.Bool(&o.SetAside, "set-aside", "first stop this machine's etcd, and rename its data"),
			mapFlag(o),
			command.Bool(&o.OthersStay, "others-stay", "the members that --map leaves out go on at their addresses"),
			caKeyFlag(o),
			command.List(&o.Signed, "signed", "`FILES` with the certificates for the signing requests of an earlier run"),
		},
		Uses:      command.Reading | command.Asking | command.DryRun | command.Spool | command.State,
		Operation: restores.KitOperation.Unless(&o.Check),
		Run: func(ctx context.Context, s *command.Call) error {
			return restores.Kit(ctx, s.Session, *o)
		},
	}
}

func mapFlag(o *planner.KitOptions) *command.Flag {
	return command.List(&o.Map, "map", "`LIST` of the members' new names and addresses: m1=n1@10.1.0.11,...")
}

func caKeyFlag(o *planner.KitOptions) *command.Flag {
	return command.List(&o.CAKeys, "ca-key", "`FILES` with private keys of authorities, to issue a node kit's certificates")
}

func dataDirCommand() *command.Spec {
	d := new(dataDirOptions)
	return &command.Spec{
		Name: "data-dir", Summary: "restore one member's data directory, offline",
		Help: `Run it on each master, after you have stopped etcd and kube-apiserver on all of them. There it
needs no flags. Elsewhere it needs --data-dir, and also --name if the backup has several members.`,
		Details: `On a master, name, directories and URLs are those of this machine's etcd, and the members
are those of the backed-up cluster. By default it restores the newest reachable revision. It verifies every
byte, then prints the flags for etcd's first start and the commands for the other members.

A directory that is not empty is refused: move it aside first. "steward restore plan" does all of this on all
masters. The new cluster gets its own token and ID, and a revision above all earlier ones, so that Kubernetes'
caches notice.`,
		Examples: []string{
			"steward restore data-dir --data-dir restored",
			`steward restore data-dir --to-time "10 minutes ago" --dry-run`,
		},
		Flags: d.flags(),
		Uses: command.Reading | command.Asking | command.WhichEtcd | command.Spool | command.DryRun |
			command.Restoring | command.Serving,
		Operation: restores.DataDirOperation.Unless(&d.Member.Clone), // the audit log is the original's
		Preserves: true,
		Run:       d.run,
	}
}

func (d *dataDirOptions) flags() []*command.Flag {
	o := &d.Member
	return slices.Concat(pointFlags(&d.typed.PointOptions), command.FileFlags(&d.File), []*command.Flag{
		command.String(&o.DataDir, "data-dir", "empty or missing `DIR` to fill").DefaultText("etcd's own"),
		command.String(&o.Name, "name", "this member's `NAME`").DefaultText("as configured"),
		command.Bool(&o.Single, "single", "make a cluster of this member alone"),
	}, command.Rare(
		command.String(&o.WALDir, "wal-dir", "`DIR` for the write-ahead log").DefaultText("inside the data directory").
			EmptyIsUnset(),
		command.String(&o.InitialCluster, "initial-cluster",
			"`LIST` of all members, the same on every host: m1=https://10.0.0.1:2380,m2=...").
			DefaultText("those of the backup"),
		command.String(&o.InitialClusterToken, "initial-cluster-token",
			"`TOKEN` of the new cluster, the same on every host").DefaultText("a new one").EmptyIsUnset(),
		command.List(&o.InitialAdvertisePeerURLs, "initial-advertise-peer-urls", "this member's peer `URLS`").
			DefaultText("as configured"),
		command.String(&d.bump, "bump-revision", "add this `NUMBER` to the revision; 0 keeps the exact history").
			DefaultText("above every revision in the repository"),
		command.Bool(&d.AllowStaleCaches, "allow-stale-caches", "accept --bump-revision 0 for a Kubernetes database"),
		command.Bool(&o.MarkCompacted, "mark-compacted", "mark the history as compacted, as etcdutl does; a bump implies it"),
		d.typed.leasesFlag(),
		command.String(&o.ServerVersion, "server-version", serverVersionUsage),
		command.Bool(&o.AllowSameClusterID, "allow-same-cluster-id",
			"accept a cluster ID that was used before: old members could join"),
		command.Bool(&o.Clone, "clone", "make a copy while the original continues: the store is only read"),
		command.String(&o.Owner, "owner", "`USER:GROUP` of the result").
			DefaultText("the user of this machine's etcd, or the previous owner"),
		command.String(&d.mode, "mode", "octal `MODE` of the data directory").DefaultText("0700"),
	), command.Rare(append(command.StandbyFlags(&d.Standby),
		command.Bool(&d.KeepStandby, "keep-standby", "copy the standby's database instead of moving it"))...))
}

type dataDirOptions struct {
	restores.DataDirOptions
	typed      pointOptions
	bump, mode string
}

func (d *dataDirOptions) run(ctx context.Context, s *command.Call) error {
	o := &d.Member
	if s.Given(&d.bump) {
		n, err := strconv.ParseInt(d.bump, 10, 64)
		if err != nil || n < 0 {
			return s.Usage("--bump-revision %q: want 0 or more", d.bump)
		}
		o.BumpRevision = &n
	}
	if s.Given(&d.mode) {
		n, err := strconv.ParseUint(d.mode, 8, 32)
		if err != nil || n == 0 || n > 0o777 {
			return s.Usage("--mode %q: want an octal mode, as in 0700", d.mode)
		}
		o.Mode = os.FileMode(n)
	}
	err := d.typed.parse(s, &d.Point, &d.Leases)
	if err == nil {
		_, err = restores.DataDir(ctx, s.Session, d.DataDirOptions)
	}
	return err
}
