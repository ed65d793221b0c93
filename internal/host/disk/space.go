package disk

import (
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Reserve is the space that working files leave free. etcd may use the same disk, and stops if it cannot
// write: this is a little more than the next file of its log (64 MB).
const Reserve = 64 << 20

// ErrReserve is returned for work that would not leave the [Reserve] free.
var ErrReserve = errors.New("not enough space")

// FreeSpace returns how many bytes an unprivileged process can write below dir, which need not exist yet.
func FreeSpace(dir string) (int64, error) {
	dir, err := NearestDir(dir)
	if err != nil {
		return 0, err
	}
	free, err := available(func(st *unix.Statfs_t) error { return unix.Statfs(dir, st) })
	if err != nil {
		return 0, fmt.Errorf("free space of %s: %w", dir, err)
	}
	return free, nil
}

// CheckSpace returns an error unless the file system of f has need bytes free beyond the [Reserve]. The error
// calls it name.
func CheckSpace(f *os.File, name string, need int64) error {
	free, err := available(func(st *unix.Statfs_t) error { return unix.Fstatfs(int(f.Fd()), st) })
	if err != nil {
		return fmt.Errorf("get the free space of %s: %w", name, err)
	}
	if free-Reserve < need {
		return fmt.Errorf("%w: %s has %d MiB free; %d MiB are needed, including %d MiB that are reserved for etcd",
			ErrReserve, name, free>>20, need>>20+1+Reserve>>20, Reserve>>20)
	}
	return nil
}

// maxFree keeps sums from overflowing: a network file system without a size can report 8 EiB.
const maxFree = math.MaxInt64 / 2

func available(statfs func(*unix.Statfs_t) error) (int64, error) {
	for {
		var st unix.Statfs_t
		if err := statfs(&st); !errors.Is(err, unix.EINTR) {
			return int64(min(st.Bavail*uint64(st.Bsize), maxFree)), err
		}
	}
}
