package salvage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/rootdir"
)

// A mapping is a file that no etcd can open meanwhile. It is empty if the file is.
type mapping struct {
	file *os.File
	data []byte
}

// mostBytes is eight times the size that etcd's documentation recommends at most.
const mostBytes = 64 << 30

// CheckSize returns an error if a file of this size cannot be salvaged.
func CheckSize(size int64) error {
	if size > mostBytes {
		return fmt.Errorf("the database has more than %d GiB, which is the limit of a salvage", mostBytes>>30)
	}
	return nil
}

func mapFile(path string) (m mapping, err error) {
	if path == "" {
		return m, nil
	}
	m.file, err = rootdir.OpenNamed(path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return m, err
	}
	err = m.lockAndMap()
	if err != nil {
		m.close()
		return m, fmt.Errorf("read %s: %w", path, err)
	}
	return m, nil
}

func (m *mapping) lockAndMap() error {
	fd := int(m.file.Fd())                           //nolint:gosec // a descriptor is small
	err := unix.Flock(fd, unix.LOCK_SH|unix.LOCK_NB) // bbolt's own lock
	if errors.Is(err, unix.EWOULDBLOCK) {
		return dbfile.ErrInUse
	}
	if err != nil {
		return err
	}
	st, err := m.file.Stat()
	if err != nil || st.Size() == 0 {
		return err
	}
	err = CheckSize(st.Size())
	if err != nil {
		return err
	}
	m.data, err = unix.Mmap(fd, 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	return err
}

func (m *mapping) close() {
	if m.data != nil {
		_ = unix.Munmap(m.data)
	}
	if m.file != nil {
		_ = m.file.Close()
	}
}

// A fault is the panic for a mapped page that the kernel cannot read.
type fault interface{ Addr() uintptr }

// guardFaults makes a bad sector an error. Use: defer guardFaults(&err)().
func guardFaults(err *error) func() {
	old := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(old)
		switch r := recover().(type) {
		case nil:
		case fault:
			*err = errors.New("a part of the file cannot be read; copy it with ddrescue, and use the copy")
		default:
			panic(r)
		}
	}
}
