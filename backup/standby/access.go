package standby

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/platform"
)

// checkPrivate returns an error if there is access to f that a new owner and mode would not end. It evicts f
// from the page cache.
func checkPrivate(f, fresh *os.File) error {
	if err := errors.Join(checkInode(f, fresh), checkNotOpen(f)); err != nil {
		return err
	}
	return evictPages(f)
}

// checkInode requires one name, and the flags and extended attributes of the new file fresh. These can hold
// an ACL, an SELinux label, or an encryption with another user's key.
func checkInode(f, fresh *os.File) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	if st.Sys().(*syscall.Stat_t).Nlink != 1 {
		return errors.New("it has another hard link")
	}
	got, err := readAttributes(f)
	if err != nil {
		return err
	}
	if want, err := readAttributes(fresh); err != nil || !maps.Equal(got, want) {
		return errors.Join(errors.New("it has other attributes than a new file"), err)
	}
	return nil
}

// checkNotOpen takes a write lease, which the kernel grants only for a file that is not open elsewhere: see
// fcntl(2). That includes mappings, and descriptors in a socket's queue, which /proc would not show.
func checkNotOpen(f *os.File) error {
	if err := platform.SetLease(f, unix.F_WRLCK); err != nil {
		return fmt.Errorf("another process may have it open: %w", err)
	}
	err := platform.SetLease(f, unix.F_UNLCK)
	return err
}

// evictTries allows for pages that the kernel itself holds for a moment, as when it reads ahead.
const evictTries = 25

// evictPages returns an error unless all of f leaves the page cache. After splice(2), a pipe keeps pages of a
// closed file there, and shows what is written to them later.
func evictPages(f *os.File) error {
	for range evictTries {
		if err := dropCache(f); err != nil {
			return err
		}
		if cached, err := isCached(f); err != nil || !cached {
			return err
		}
		time.Sleep(lockPoll)
	}
	return errors.New("another process may hold pages of it")
}

// maxMoved bounds the size of a file that is moved, and so the table of its pages.
const maxMoved = 128 << 30

// isCached reports whether any page of f is in the page cache.
func isCached(f *os.File) (bool, error) {
	st, err := f.Stat()
	if err != nil {
		return false, err
	}
	if st.Size() > maxMoved {
		return false, syscall.EFBIG
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_NONE, unix.MAP_SHARED)
	if err != nil {
		return false, os.NewSyscallError("mmap", err)
	}
	pages := make([]byte, len(data)/os.Getpagesize()+1)
	//nolint:gosec // x/sys has no wrapper
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)),
		uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		err = os.NewSyscallError("mincore", errno)
	}
	return slices.ContainsFunc(pages, func(p byte) bool { return p&1 != 0 }),
		errors.Join(err, unix.Munmap(data))
}

// maxAttribute bounds the names of a file's extended attributes, and each value, in bytes.
const maxAttribute = 4 << 10

// readAttributes returns the extended attributes by name, and those of chattr(1) under "".
func readAttributes(f *os.File) (map[string]string, error) {
	flags, err := platform.InodeFlags(f)
	if err != nil {
		return nil, fmt.Errorf("read inode flags: %w", err)
	}
	buf, all := make([]byte, maxAttribute), map[string]string{"": fmt.Sprint(flags)}
	n, err := unix.Flistxattr(int(f.Fd()), buf)
	if err != nil {
		return nil, fmt.Errorf("list extended attributes: %w", err)
	}
	for name := range strings.FieldsFuncSeq(string(buf[:n]), func(r rune) bool { return r == 0 }) {
		if n, err = unix.Fgetxattr(int(f.Fd()), name, buf); err != nil {
			return nil, fmt.Errorf("read an extended attribute: %w", err)
		}
		all[name] = string(buf[:n])
	}
	return all, nil
}
