package heal

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMountOf(t *testing.T) {
	unmounted := t.TempDir()
	link := filepath.Join(unmounted, "etcd")
	err := os.Symlink("/proc/missing/etcd", link)
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"/proc", "/proc/missing/etcd", link} {
		got := mountOf(dir)
		if got != "/proc" {
			t.Errorf("%s is on %q, want /proc", dir, got)
		}
	}
	if mountOf(unmounted) == unmounted {
		t.Error("a plain directory counts as a mount point")
	}
}
