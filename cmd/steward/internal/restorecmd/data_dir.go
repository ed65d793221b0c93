package restorecmd

import (
	"context"
	"os"
	"slices"
	"strconv"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/steward/internal/command"
)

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
