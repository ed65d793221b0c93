package doctor

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
)

// stopped is a member that served, and was stopped.
func stopped(t *testing.T, version string) *node {
	t.Helper()
	n := newNode(t, version, "m0")
	p := n.start(t)
	n.serves(t)
	p.Stop()
	return n
}

// overwrite changes bytes of a file.
func overwrite(t *testing.T, path string, at int64, with []byte) {
	t.Helper()
	f := must(os.OpenFile(path, os.O_RDWR, 0))(t)
	must(f.WriteAt(with, at))(t)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

func playDamagedWAL(t *testing.T, version string) string {
	n := stopped(t, version)
	files := must(filepath.Glob(filepath.Join(n.dir, "member", "wal", "*-*.wal")))(t)
	b := must(os.ReadFile(files[0]))(t)
	at := bytes.Index(b, []byte(n.name)) // of what the first entry says
	if at < 0 {
		t.Fatal("the log does not name the member")
	}
	overwrite(t, files[0], int64(at), []byte("x"))
	return ends(t, n.start(t))
}

func playDamagedDB(t *testing.T, version string) string {
	n := stopped(t, version)
	overwrite(t, filepath.Join(n.dir, "member", "snap", "db"), 0, make([]byte, 16<<10))
	return ends(t, n.start(t))
}

func playNoSpace(t *testing.T, version string) string {
	n := newNode(t, version, "m0")
	n.extra = []string{"--quota-backend-bytes", "1000000"}
	n.start(t)
	cli := n.cli(t)
	var err error
	// what it writes itself depends on where the quota is met; its clients are always told
	lab.Eventually(t, 30*time.Second, "it is full", func() error {
		if _, err = cli.Put(t.Context(), "k", strings.Repeat("v", 200<<10)); err == nil {
			return errors.New("it is not")
		}
		return nil
	})
	return said(t, err)
}

func playSnapshotFile(t *testing.T, version string) string {
	n := newNode(t, version, "m0")
	n.start(t)
	n.serves(t)
	file := snapshot(t, n)
	overwrite(t, file, 16<<10, []byte("damage"))
	out, err := exec.Command(lab.Tool(t, "etcdutl"), "snapshot", "restore", file, "--data-dir",
		filepath.Join(t.TempDir(), "r")).CombinedOutput()
	if err == nil {
		t.Fatal("restored")
	}
	return written(t, string(out))
}

func playPortTaken(t *testing.T, version string) string {
	first := newNode(t, version, "m0")
	first.start(t)
	first.serves(t)
	second := newNode(t, version, "m0")
	second.client = first.client
	return ends(t, second.start(t))
}

func playNoSuchAddress(t *testing.T, version string) string {
	n := newNode(t, version, "m0")
	n.client = "192.0.2.1:2379"
	return ends(t, n.start(t))
}

func playNotAllowed(t *testing.T, version string) string {
	lab.NeedRoot(t)
	n := stopped(t, version)
	n.user = &syscall.Credential{Uid: 65534, Gid: 65534}
	return ends(t, n.start(t))
}

func playLocked(t *testing.T, version string) string {
	first := newNode(t, version, "m0")
	first.start(t)
	first.serves(t)
	second := newNode(t, version, "m0")
	second.dir = first.dir
	p := second.start(t)
	return p.Log
}

func playDiskFull(t *testing.T, version string) string {
	n := newNode(t, version, "m0")
	n.dir = filepath.Join(t.TempDir(), "small")
	if err := os.Mkdir(n.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", n.dir, "tmpfs", 0, "size=1m,mode=700"); err != nil {
		t.Skipf("cannot mount a small disk: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(n.dir, unix.MNT_DETACH) })
	return ends(t, n.start(t))
}

func playUnknownFlag(t *testing.T, version string) string {
	n := newNode(t, version, "m0")
	n.extra = []string{"--enable-v3"}
	return ends(t, n.start(t))
}
