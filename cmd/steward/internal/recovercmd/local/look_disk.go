package local

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/restore/datadir"
)

// readDisk checks this machine's data directory as `restore survivor` does, unless etcd runs on it.
func (l *look) readDisk(ctx context.Context, running bool) recovery.Disk {
	switch owner := l.machine.Owner; {
	case l.own != nil:
	case owner != nil && owner.DataDir != "":
		return l.examineDisk(ctx, examiner.Request{Dir: l.machine.Path(owner.DataDir)}, owner.DataDir)
	case owner != nil, len(l.machine.Missed) > 0:
		return unknownDisk
	default:
		return recovery.Disk{State: recovery.NoData}
	}
	dir, err := l.own.DataDir()
	if err != nil { // the layout is foreign
		return unknownDisk
	}
	id, unknown := l.machine.Whose(l.own)
	inUse := recovery.Disk{
		State: recovery.InUse, Dir: dir, Cluster: recovery.ID(id.Cluster), Member: recovery.ID(id.Member),
	}
	_, err = os.Lstat(datadir.DBPath(l.machine.Path(dir)))
	hasFiles := !errors.Is(unknown, host.ErrNoIdentity) || !errors.Is(err, fs.ErrNotExist)
	if running && hasFiles {
		return inUse
	}
	wal, _ := l.own.WALDir() // if it is unclear, the layout is foreign
	q := examiner.Request{Dir: l.machine.Path(dir), WALDir: wal}
	if hasFiles {
		q.Thorough = &examiner.Thorough{
			Scratch: filepath.Join(l.StateDir(), "survivors"), Programs: control.Binaries(l.machine, l.own),
		}
		q.Thorough.Own, q.Thorough.Checker = fromfile.Children()
	}
	found := l.examineDisk(ctx, q, dir)
	if found.State == recovery.InUse { // etcd has started meanwhile
		return inUse
	}
	return found
}

var unknownDisk = recovery.Disk{State: recovery.NotChecked, Unchecked: "steward does not know where it is"}

func (l *look) examineDisk(ctx context.Context, q examiner.Request, dir string) recovery.Disk {
	found := examiner.Directory(ctx, q)
	l.known = append(l.known, found.ClientURLs...)
	found.Dir = dir
	return found.Disk
}

// findDoubt comes before the survey, since the earlier data may name members that still run.
func (l *look) findDoubt(ctx context.Context, h *timeline.History) examiner.Founding {
	suspect := examiner.NewSuspect(l.Session, l.machine, l.own, h)
	if !l.start.Down {
		l.doubt = suspect.Doubt(ctx)
	}
	for _, earlier := range l.doubt.Earlier {
		l.known = append(l.known, earlier.ClientURLs...)
	}
	return suspect.Founding
}
