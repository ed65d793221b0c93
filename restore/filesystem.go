package restore

import (
	"os"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/platform"
)

// mountRoot reports whether path is a mount point, including a bind mount of the same file system. Kernels
// before 5.8 do not tell.
func mountRoot(path string) bool {
	is, _ := platform.MountRoot(path)
	return is
}

// identify returns the identity of a file or directory. It follows no link.
func identify(path string) (fileID, error) {
	inode, err := platform.InodeOf(path)
	if err != nil {
		return fileID{}, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	return fileID{Inode: inode.Number, Born: inode.Born}, nil
}

// rangeLocked reports whether another process has an open-file-description lock on f, as etcd has on its log.
// It locks nothing.
func rangeLocked(f *os.File) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	err := unix.FcntlFlock(f.Fd(), platform.GetLock, &lock)
	return err == nil && lock.Type != unix.F_UNLCK
}

// allocate reserves space for a file, so that a full disk is noticed at once. Not every file system can.
func allocate(f *os.File, size int64) error { return platform.Allocate(f, 0, size) }

// writeBack starts to flush a file and does not wait, so that the last fsync is short.
func writeBack(f *os.File) { platform.WriteBack(f, 0, 0) }
