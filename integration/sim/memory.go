package sim

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// memoryDir returns a temporary directory in which a sync costs nothing, if the machine has one.
func memoryDir(t *testing.T) string {
	var fs unix.Statfs_t
	if unix.Statfs("/dev/shm", &fs) != nil || int64(fs.Bavail)*fs.Bsize < 1<<30 {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp("/dev/shm", "steward-sim-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
