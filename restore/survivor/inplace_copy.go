package survivor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"etcd-steward/backup/rebuild"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plaintext"
)

// directories returns the data directory, and that of the log if it is outside of it.
func (p *InPlace) directories() []string {
	if s := p.Source; s.WALDir != "" && !strings.HasPrefix(s.WALDir, s.Path+"/") {
		return []string{s.Path, s.WALDir}
	}
	return []string{p.Source.Path}
}

// buildSuccessors copies a directory for etcd's user, with the whole log committed. So the original stays
// unchanged, and root writes to no file that another user controls.
func (p *InPlace) buildSuccessors(ctx context.Context, d *Directory, tag string) (err error) {
	uid, gid, err := control.RunsAs(p.Control.Machine, p.Etcd)
	if err != nil {
		return err
	}
	size, err := d.size()
	if err != nil {
		return err
	}
	var copies, successors []string
	for _, dir := range p.directories() {
		next, failed := disk.SuccessorPath(dir, tag)
		if failed != nil {
			return failed
		}
		s, failed := rebuild.NewScratchDir(filepath.Dir(next), size+copyGrowth)
		if failed != nil {
			return fail.Hint(failed, "make room for a copy of "+dir+" on its disk")
		}
		defer s.Remove(&err)
		copies, successors = append(copies, s.Beside(copyName)), append(successors, next)
	}
	copied := filesOf(copies[0], "")
	if len(copies) > 1 {
		copied.wal = copies[1]
	} else if inside, ok := strings.CutPrefix(p.Source.WALDir, p.Source.Path); ok {
		copied.wal = copies[0] + inside
	}
	if err := d.copyTo(ctx, copied); err != nil {
		return err
	}
	if err := commitLast(copied); err != nil {
		return err
	}
	for i, next := range successors {
		if err := handOver(copies[i], next, uid, gid); err != nil {
			return err
		}
	}
	return nil
}

// handOver gives a private directory its owner and its name, durably.
func handOver(dir, name string, uid, gid int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	if err := fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := root.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Chown(uid, gid), f.Sync(), f.Close()) //nolint:gosec // opened below root
	}); err != nil {
		return err
	}
	if err := plaintext.Publish(func() error { return os.Rename(dir, name) }); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(name))
}
