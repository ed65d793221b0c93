package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/rootdir"
)

// Spool is one snapshot on local disk: the raw database or its outline, and the sealed object to upload. The
// files have no names, so the disk is free again however the process ends.
type Spool struct {
	// Revision and CompactRevision are read from the spooled bytes.
	Revision, CompactRevision object.Revision
	// Sealed describes the sealed object: the database and the trailer, compressed and encrypted.
	Sealed envelope.Sealed
	// SHA256 is etcd's trailer, which matches the database's Size bytes.
	SHA256      object.SHA256
	Size        int64
	EtcdVersion string
	// Seconds is how long the stream took, until the sealed object was complete.
	Seconds float64

	raw    *os.File             // the database or its outline
	index  *dbfile.OutlineIndex // nil unless it is an outline
	object *os.File
}

// newSpool creates the directory and the files, if the disk has space for a database of this size.
func newSpool(o SpoolOptions, size int64) (*Spool, error) {
	if err := rootdir.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the spool directory: %w", err)
	}
	if err := checkDisk(o, size); err != nil {
		return nil, err
	}
	s := &Spool{}
	var err error
	if s.raw, err = plaintext.Unnamed(o.Dir); err == nil && !o.Unsealed {
		s.object, err = plaintext.Unnamed(o.Dir)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create the spool: %w", err), s.Close())
	}
	return s, nil
}

// CleanSpool removes files that a killed run left in a spool directory. Spools in use are not disturbed, and
// the directory need not exist.
func CleanSpool(dir string) error {
	left, err := filepath.Glob(filepath.Join(dir, plaintext.UnnamedPattern))
	for _, path := range left {
		if e := os.Remove(path); e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	if err != nil {
		return fmt.Errorf("clean the spool directory: %w", err)
	}
	return nil
}

// spoolError recognizes a full disk.
func spoolError(dir string, err error) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return diskFull(dir, 0)
	}
	return fail.Hint(fmt.Errorf("write to the spool directory %s: %w", dir, err),
		"check the disk that holds the spool directory")
}

// spoolFile writes to a file of the spool. It need not be durable: the next run cannot use it.
type spoolFile struct {
	f         *os.File
	dir       string
	written   int64
	allocated int64
	step      int64                   // how far ahead the disk is allocated
	wrote     func(f *os.File, n int) // waits for the limit on the disk; may be nil
}

// allocateStep returns how far ahead of a growing file the disk is allocated, for a database of this size.
func allocateStep(size int64) int64 { return min(max(size/32, 256<<10), 64<<20) }

// Write implements io.Writer. It fails if the disk is nearly full.
func (w *spoolFile) Write(p []byte) (int, error) {
	if missing := w.written + int64(len(p)) - w.allocated; missing > 0 {
		// Each of the two files may take half of what is spare.
		if err := w.allocate(max(missing, min(w.step, spareBytes(w.dir)/2))); err != nil {
			return 0, err
		}
	}
	n, err := w.f.Write(p)
	w.written += int64(n)
	if err != nil {
		return n, spoolError(w.dir, err)
	}
	if w.wrote != nil {
		w.wrote(w.f, n)
	}
	return n, checkReserve(w.dir)
}

// allocate reserves disk for n more bytes, without making the file longer.
//
// So a full disk shows at once. More important, a journal commit of ext4 first writes everything that lies in
// blocks allocated since the last one: the fsyncs of an etcd on the same disk would wait for the spool, and
// the spool for them. With blocks allocated before, writing took a third of the CPU time, and a tenth of the
// time beside others that sync.
func (w *spoolFile) allocate(n int64) error {
	if err := platform.Reserve(w.f, w.allocated, n); err != nil {
		return spoolError(w.dir, err)
	}
	w.allocated += n
	return nil
}

// Path returns a path of the spooled database, which is valid in this process until Close. It is empty if the
// spool has only an outline.
func (s *Spool) Path() string {
	if s.index != nil {
		return ""
	}
	return pathOf(s.raw)
}

func pathOf(f *os.File) string { return platform.PathOf(f) }

// Open opens the spooled database or its outline. The caller must close it.
func (s *Spool) Open() (dbfile.History, error) {
	if s.index != nil {
		return dbfile.OpenOutline(pathOf(s.raw), s.index)
	}
	f, err := dbfile.Open(s.Path())
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (s *Spool) readHistory(read func(dbfile.History) error) error {
	f, err := s.Open()
	if err != nil {
		return err
	}
	return errors.Join(read(f), f.Close())
}

// readRevisions reads the revisions, which name the snapshot. If an outline lacks pages, it also finds out
// whether they are in use, so that no later question is undecided.
func (s *Spool) readRevisions(ctx context.Context) error {
	err := s.readHistory(func(f dbfile.History) (err error) {
		s.Revision, s.CompactRevision, err = f.Revisions()
		if err == nil && s.index != nil && s.index.Skipped > 0 {
			_, err = f.Info(ctx)
		}
		return err
	})
	if err != nil {
		return fail.Hint(fmt.Errorf("read the spooled snapshot: %w", err), damagedHint)
	}
	return nil
}

// Object returns the sealed object, which can be read at any offset until Close.
func (s *Spool) Object() *os.File { return s.object }

// collectAbove is the size of a database from which on its table of keys takes megabytes.
const collectAbove = 64 << 20

// Prove walks the spooled database or its outline, which takes up to 0.4 s per GB. It may run during the
// upload.
func (s *Spool) Prove(ctx context.Context) (info dbfile.Info, err error) {
	if s.Size > collectAbove {
		runtime.GC() // the table of keys from an earlier hash would stay beside this one's
	}
	err = s.readHistory(func(f dbfile.History) (err error) {
		info, err = f.Info(ctx)
		return err
	})
	if err != nil {
		return dbfile.Info{}, fail.Hint(fmt.Errorf("prove the snapshot: %w", err), damagedHint)
	}
	return info, nil
}

// Close frees the disk. The object must not be used afterwards.
func (s *Spool) Close() (err error) {
	for _, f := range []**os.File{&s.raw, &s.object} {
		if *f != nil {
			err = errors.Join(err, (*f).Close())
			*f = nil
		}
	}
	return err
}
