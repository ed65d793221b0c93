package examiner

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/datadir"
)

// TestSparseOnFullTmpfs: tmpfs needs a page to map a hole, though not to read it.
func TestSparseOnFullTmpfs(t *testing.T) {
	lab.NeedRoot(t)
	t.Parallel()
	dir := t.TempDir()
	// The middle of this key has pages of zeros.
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	forge.Must(c.Client(t).Put(t.Context(), strings.Repeat("\x00", 64<<10), "v"))
	c.Stop(0)
	from := copyOf(t, c.DataDir(0))
	err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=24m")
	if err != nil {
		t.Skipf("this machine lets nothing be mounted: %v", err)
	}
	t.Cleanup(func() { forge.Must(0, unix.Unmount(dir, unix.MNT_DETACH)) })
	forge.Must(0, os.CopyFS(dir, os.DirFS(from)))
	db := forge.Must(os.OpenFile(datadir.DBPath(dir), os.O_WRONLY, 0))
	at, size := int64(0), os.Getpagesize()
	for page := range slices.Chunk(forge.Must(os.ReadFile(db.Name())), size) {
		if len(bytes.Trim(page, "\x00")) == 0 {
			const hole = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
			forge.Must(0, unix.Fallocate(int(db.Fd()), hole, at, int64(size)))
		}
		at += int64(size)
	}
	forge.Must(0, db.Close())
	filler := filepath.Join(dir, "filler")
	if os.WriteFile(filler, make([]byte, 24<<20), 0o600) == nil {
		t.Fatal("the file system is not full")
	}
	for how, q := range checks(t, dir) {
		got := Directory(t.Context(), q)
		if got.State != probe.DataNotChecked || !strings.Contains(got.Unchecked, "full") {
			t.Errorf("%s: got %+v, want that it was not checked", how, got.Disk)
		}
	}
	forge.Must(0, os.Remove(filler))
	got := Directory(t.Context(), Request{Dir: dir})
	if got.State != probe.DataSound {
		t.Errorf("with free space: got %+v", got.Disk)
	}
}
