package local

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor"
)

// startEntries is more than the entries with which a cluster of nine begins, before any client has written.
const startEntries = 32

// readDisk checks this machine's data directory as `restore survivor` does, unless etcd runs on it.
func (l *look) readDisk(ctx context.Context, running bool) incident.Disk {
	d := incident.Disk{State: incident.NoData}
	if l.own == nil {
		return d
	}
	dir, err := l.own.DataDir()
	if err != nil { // the layout is foreign
		return d
	}
	d.Dir = dir
	id, err := l.machine.Whose(l.own)
	if errors.Is(err, host.ErrNoIdentity) && !disk.Exists(datadir.DBPath(l.machine.Path(dir))) {
		return d
	}
	d.State, d.Cluster, d.Member = incident.InUse, incident.ID(id.Cluster), incident.ID(id.Member)
	if running {
		return d
	}
	wal, _ := l.own.WALDir() // if it is unclear, the layout is foreign
	d.Committed = survivor.Committed(l.machine.Path(cmp.Or(wal, datadir.WALPath(dir))))
	read, err := l.examineDirectory(ctx, dir, wal)
	switch {
	case read != nil:
		return l.describe(d, read)
	case fail.ExitCode(err) != fail.Unsafe: // else etcd has started meanwhile
		d.State, d.Damage = incident.Damaged, err.Error()
	}
	return d
}

// examineDirectory returns nil only with an error.
func (l *look) examineDirectory(ctx context.Context, dir, wal string) (*survivor.Directory, error) {
	scratch, err := rootdir.MakeState(filepath.Join(l.StateDir(), "survivors"))
	if err != nil {
		return nil, err
	}
	own := survivor.Source{Path: l.machine.Path(dir), WALDir: wal, Stop: l.own.ByHand(), Stopped: true}
	o := survivor.Options{
		From: []survivor.Source{own}, Programs: setup.Binaries(l.machine, l.own),
		To: filepath.Join(scratch, "examined.db"), Force: "it is only examined",
	}
	o.Own, o.Checker = fromfile.Children()
	c, err := survivor.Examine(ctx, o)
	defer func() { _ = c.Close() }()
	if len(c.Ranked) == 0 {
		return nil, err
	}
	return c.Best(), nil
}

func (l *look) describe(d incident.Disk, read *survivor.Directory) incident.Disk {
	d.Term, d.Index = read.Last.Term, read.Last.Index
	d.Revision = int64(read.Info.Revision)
	unapplied := max(read.Last.Index, read.Applied.Index) - read.Applied.Index
	d.Reach = d.Revision + int64(unapplied) //nolint:gosec // a count of entries
	for _, m := range read.Members {
		l.known = append(l.known, m.ClientURLs...)
		if !m.Learner {
			voter := incident.Member{Name: m.Name, PeerURL: cmp.Or(m.PeerURLs...), ID: incident.ID(m.ID)}
			d.Voters = append(d.Voters, voter)
		}
	}
	d.Damage = cmp.Or(read.Damage, read.Doubt, read.Obstacle, read.LogDamage, read.Flaw)
	switch {
	case d.Damage == "":
		d.State = incident.Sound
	case d.Revision <= 1 && d.Index < startEntries: // what etcd leaves when it fails to start on nothing
		return incident.Disk{State: incident.NoData, Dir: d.Dir}
	default:
		d.State = incident.Damaged
	}
	return d
}
