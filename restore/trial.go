package restore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
	"etcd-steward/restore/datadir"
)

// Trial is the result of a restore that was made only to test a restore point.
type Trial struct {
	Built          Built   `json:"built"`
	Size           int64   `json:"size"` // of the database, in bytes
	RebuildSeconds float64 `json:"rebuild_seconds"`
	BootSeconds    float64 `json:"boot_seconds"`
	// Etcd is the version that started on the data.
	Etcd string `json:"etcd"`
	// MasterLeases are the addresses of the API servers that have a lease in the data.
	MasterLeases []string `json:"master_leases,omitempty"`
}

// Try builds and verifies the data directory like Execute, passes it to boot, and removes it. The directory's
// parent is private, and its path is valid in this process only. Nothing is recorded in the store. After a
// crash, the next restore to the same path cleans up.
func Try(ctx context.Context, p *Plan, boot func(dataDir string, t *Trial) error) (t Trial, err error) {
	began, pl := time.Now(), p.placement
	defer func() {
		if err = errors.Join(pl.explainPaths(err), pl.removeWorkDirs()); err != nil {
			p.options.Spare.Discard()
		}
	}()
	report, err := buildInWorkDirs(ctx, p, true)
	if err != nil {
		return t, err
	}
	dir := pl.data.built()
	inspected := p.inspectBuilt(ctx)
	t.Built, err = ReadBuilt(ctx, dir, p.Bump, report.CompactRevision)
	if inspected(); err != nil {
		return t, reportDamage(ctx, err, damagedHint)
	}
	if err := p.compareHash(t.Built.HashKV, true, report); err != nil {
		return t, err
	}
	st, err := os.Stat(datadir.DBPath(dir))
	if err != nil {
		return t, err
	}
	t.Size, t.RebuildSeconds = st.Size(), time.Since(began).Seconds()
	done := p.reportStage("boot")
	err = boot(dir, &t)
	done(err)
	t.BootSeconds = time.Since(began).Seconds() - t.RebuildSeconds
	return t, err
}

// A Spare passes the database of a trial to the restore that follows, which then reads neither the snapshot
// nor the change log. It is a copy from before the trial's etcd has written to it. The file has no name, so
// its space is free again however the process ends.
//
// A Spare only saves time: after any problem with it, the store is read. The zero value is empty.
type Spare struct {
	file    *os.File
	synced  chan error
	of      spareContent
	rebuilt *rebuild.Result
	proven  *provenFile
}

// spareContent is all that decides the content of a restore point's database.
type spareContent struct {
	snapshot object.SnapshotID
	sum      object.SHA256
	revision object.Revision
	without  string
	bumped   bool
}

func contentOf(p *Plan) spareContent {
	return spareContent{
		p.manifest.ID, p.manifest.Database.SHA256, p.point.Revision, p.options.Point.Without, p.Bump > 0,
	}
}

// Discard empties the Spare, which may be nil.
func (s *Spare) Discard() {
	if s != nil && s.file != nil {
		_ = s.file.Close() // nobody will read it
		*s = Spare{}
	}
}

// fillFrom copies the database in the working directory, unless the disk would then be short of space.
func (s *Spare) fillFrom(ctx context.Context, p *Plan) {
	if s.Discard(); s == nil || p.manifest == nil {
		return
	}
	path := datadir.DBPath(p.placement.data.built())
	db, err := os.Open(path)
	if err != nil {
		return
	}
	defer func() { _ = db.Close() }()
	st, err := db.Stat()
	if err != nil || disk.CheckSpace(db, path, max(p.DiskNeed, st.Size()+editNeed+logNeed)) != nil {
		return
	}
	f, err := platform.CreateNameless(filepath.Dir(path))
	if err != nil {
		return
	}
	synced := make(chan error, 1)
	*s = Spare{file: f, synced: synced, of: contentOf(p), rebuilt: p.rebuilt, proven: p.proven}
	if platform.Reflink(f, db) != nil &&
		(allocate(f, st.Size()) != nil || rebuild.CopyFile(ctx, f, db, st.Size(), func(int64) {}) != nil) {
		s.Discard()
		return
	}
	go func() { synced <- f.Sync() }()
}

// moveTo empties the Spare, and reports whether its database is now in the working directory.
func (s *Spare) moveTo(p *Plan) bool {
	defer s.Discard()
	if s == nil || s.file == nil || p.manifest == nil || s.of != contentOf(p) || <-s.synced != nil {
		return false
	}
	path, open := datadir.DBPath(p.placement.data.built()), platform.PathOf(s.file)
	if os.MkdirAll(filepath.Dir(path), 0o700) != nil ||
		unix.Linkat(unix.AT_FDCWD, open, unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW) != nil {
		return false
	}
	p.rebuilt, p.proven = s.rebuilt, s.proven
	return true
}
