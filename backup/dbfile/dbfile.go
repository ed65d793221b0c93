package dbfile

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/rootdir"
)

var (
	// ErrDamaged is returned for a file that etcd and bbolt would not have written.
	ErrDamaged = errors.New("damaged db file")
	// ErrInUse is returned when another process has the file open for writing.
	ErrInUse = errors.New("db file is in use by another process")
)

// File is an open db file. Its methods are safe for concurrent use. After Close they return an error.
type File struct {
	path string

	mu   sync.RWMutex // held for reading while data is read, so that Close cannot unmap it
	file *os.File
	data []byte // the mapped file
	tree tree
	size int64

	maxSlots int // of the sets of keys; tests make it small
}

const (
	trailerSize = 32 // etcd's SHA-256 after the database in a snapshot
	// two meta pages of the smallest page size, and a page each for the root and one bucket
	minSize  = 4 << 10
	lockWait = time.Second
)

// databaseSize returns a file's size without a snapshot's trailer, which etcdutl recognises in the same way
// (v3_snapshot.go).
func databaseSize(size int64) int64 {
	if size%512 == trailerSize {
		return size - trailerSize
	}
	return size
}

// Open opens the db file at path for reading, with or without a snapshot's 32-byte trailer. It returns
// ErrInUse if another process writes to the file.
func Open(path string) (*File, error) {
	file, err := rootdir.OpenNamed(path)
	if err == nil {
		f := &File{path: path, file: file, maxSlots: maxSlots}
		if err = f.mapFile(); err == nil {
			return f, nil
		}
		err = errors.Join(err, f.Close())
	}
	return nil, fmt.Errorf("open db file %s: %w", path, err)
}

// Read opens the db file at path, calls read, and closes the file.
func Read(path string, read func(*File) error) error {
	f, err := Open(path)
	if err != nil {
		return err
	}
	return errors.Join(read(f), f.Close())
}

func (f *File) mapFile() error {
	// bbolt's own lock (bolt_unix.go): shared for readers, exclusive for an etcd that runs on the file.
	err := syscall.Flock(int(f.file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrInUse
	}
	if err != nil {
		return err
	}
	return f.mapTree()
}

// mapTree maps the file, and finds its newest meta page.
func (f *File) mapTree() error {
	st, err := f.file.Stat()
	if err != nil {
		return err
	}
	if err := f.setSize(st.Size()); err != nil {
		return err
	}
	if err := f.mapBytes(f.size); err != nil {
		return err
	}
	return f.guard(func() (err error) {
		f.tree, err = openTree(f.data)
		return err
	})
}

// setSize notes the size of the database in a file of this length.
func (f *File) setSize(length int64) error {
	if f.size = databaseSize(length); f.size < minSize || f.size > math.MaxInt {
		return fmt.Errorf("%w: %d bytes", ErrDamaged, length)
	}
	return nil
}

func (f *File) mapBytes(n int64) (err error) {
	// Not MAP_POPULATE, as etcd does: it would read the whole file before the first answer.
	if f.data, err = unix.Mmap(int(f.file.Fd()), 0, int(n), unix.PROT_READ, unix.MAP_SHARED); err != nil {
		return fmt.Errorf("map: %w", err)
	}
	return nil
}

// Close releases the file. It waits for methods that still read it.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	var err error
	if f.data != nil {
		err = unix.Munmap(f.data)
		f.data = nil
	}
	if f.file != nil {
		err = errors.Join(err, f.file.Close())
		f.file = nil
	}
	return err
}

// guard runs fn, which reads the mapped file. If the file is truncated meanwhile, or the disk fails, the
// kernel sends a signal; guard makes it an error.
func (f *File) guard(fn func() error) (err error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.data == nil {
		return os.ErrClosed
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch r := recover().(type) {
		case nil:
			err = asDamage(err)
		case runtime.Error:
			err = fmt.Errorf("%w: %w", ErrDamaged, r)
		default:
			panic(r)
		}
	}()
	return fn()
}

// asDamage makes a malformed record ErrDamaged.
func asDamage(err error) error {
	if errors.Is(err, revision.ErrMalformed) && !errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// read is guard that says in its error what was read.
func (f *File) read(what string, fn func() error) error {
	if err := f.guard(fn); err != nil {
		return fmt.Errorf("%s of db file %s: %w", what, f.path, err)
	}
	return nil
}

// Records visits the records of the revisions from to last in order, or backwards: those of the last revision
// first, and of each revision the last change first. It ends early, without error, when visit returns false.
// A record is valid until Close. Reading starts at the end of the file where the order does, at 2 to 5 GB/s
// from memory.
func (f *File) Records(ctx context.Context, from, last revision.Revision, backwards bool,
	visit func(revision.Record) (more bool, err error),
) error {
	return f.read("records", func() error {
		keys, err := f.tree.keys()
		if err != nil {
			return err
		}
		return f.tree.walkRecords(ctx, keys, backwards, func(r *stored) error {
			switch {
			case backwards && r.Revision < from, !backwards && r.Revision > last:
				return errStop
			case r.Revision < from || r.Revision > last:
				return nil
			case r.stub:
				return undecided("revision %d", r.Revision)
			}
			more, err := visit(r.Record)
			if err == nil && !more {
				err = errStop
			}
			return err
		})
	})
}
