package atomicfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"etcd-steward/internal/platform"
)

// ErrLostWrites is returned when a file does not have the data that was just synced.
var ErrLostWrites = errors.New("the disk has lost writes")

// largestFolio is the largest unit of the page cache with 4 KiB pages. The kernel evicts only whole units.
const largestFolio = 2 << 20

// ReadBack compares synced data at an offset with the disk, bypassing the page cache. It detects a disk that
// discards writes. If the cache cannot be evicted, the check passes. It skips network, FUSE and unknown file
// systems, where a read after a write may be stale or unsupported.
func ReadBack(f *os.File, offset int64, want []byte) error {
	if len(want) == 0 || !isLocal(f) {
		return nil
	}
	from := offset - offset%largestFolio
	to := (offset + int64(len(want)) + largestFolio - 1) / largestFolio * largestFolio
	_ = platform.DropCache(f, from, to-from)
	got := make([]byte, len(want))
	n, err := f.ReadAt(got, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if !bytes.Equal(got[:n], want) {
		return fmt.Errorf("data read back after fsync differs: %w", ErrLostWrites)
	}
	return nil
}

// isLocal reports whether a file is on a file system that always returns the data last written to it.
func isLocal(f *os.File) bool {
	switch platform.FileSystem(f) {
	case "ext4", "xfs", "btrfs", "f2fs", "overlay", "tmpfs":
		return true
	}
	return false
}

// WriteChecked is [Write] with a [ReadBack] of the new file before it gets its name.
func WriteChecked(path string, data []byte, mode os.FileMode) error {
	return WriteWith(path, nil, func(f *os.File) error {
		if err := setModeAndOwner(f, mode); err != nil {
			return err
		}
		if _, err := f.Write(data); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		return ReadBack(f, 0, data)
	})
}
