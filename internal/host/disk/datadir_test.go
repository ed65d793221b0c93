package disk

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/fixture"
)

// names returns the sorted names in a directory.
func names(t *testing.T, dir string) string {
	t.Helper()
	all, err := os.ReadDir(dir)
	if err != nil {
		return err.Error()
	}
	var s []string
	for _, e := range all {
		s = append(s, e.Name())
	}
	return strings.Join(s, " ")
}

func TestSetAside(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "etcd")
	fixture.Put(t, dir, "member/snap/db", "data")
	if _, moved, err := SetAside(dir, "x", ""); err == nil || moved {
		t.Fatal("data was set aside without a reason")
	}
	aside, moved, err := SetAside(dir, "x", Accepted)
	if err != nil || !moved || aside != dir+".bak-x" || names(t, aside) != "member" {
		t.Fatalf("got %s, %v, %v", aside, moved, err)
	}
	if err := Prepare(dir, os.Getuid(), os.Getgid()); err != nil {
		t.Fatal(err)
	}
	f, err := Inspect(dir)
	if err != nil || !f.Exists || !f.Empty || f.Mode != 0o700 || f.UID != os.Getuid() || f.Mount {
		t.Errorf("prepared: %+v, %v", f, err)
	}
	fixture.Put(t, dir, "member/new", "")
	// Called again, also after a crash, it leaves what came since alone.
	if again, moved, err := SetAside(dir, "x", Accepted); err != nil || moved || again != aside ||
		names(t, dir) != "member" {
		t.Errorf("again: %s, %v, %v; %s", again, moved, err, names(t, dir))
	}
	if err := BringBack(dir, "x"); err == nil || names(t, dir) != "member" {
		t.Error("existing data was overwritten")
	}
	if err := Prepare(dir, 0, 0); err == nil {
		t.Error("a directory with data is prepared")
	}
	if _, moved, err := SetAside(dir, "y", Accepted); err != nil || !moved {
		t.Errorf("another suffix: %v", err)
	}
	for range 2 {
		if err := BringBack(dir, "x"); err != nil {
			t.Error(err)
		}
	}
	if text, err := os.ReadFile(filepath.Join(dir, "member/snap/db")); err != nil || string(text) != "data" {
		t.Errorf("brought back: %s, %v", text, err)
	}
	if aside, moved, err := SetAside(dir+"-none", "x", Accepted); err != nil || moved || aside != "" {
		t.Errorf("nothing there: %s, %v, %v", aside, moved, err)
	}
	for _, bad := range []string{"", "a/b"} {
		if _, _, err := SetAside(dir, bad, Accepted); err == nil {
			t.Errorf("suffix %q is accepted", bad)
		}
	}
}

// TestSetAsideLink: a data directory that is a link lies on another disk for a reason: it stays there.
func TestSetAsideLink(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, "disk/etcd/member/x", "")
	link := filepath.Join(root, "lib")
	if err := os.Symlink("disk/etcd", link); err != nil {
		t.Fatal(err)
	}
	aside, moved, err := SetAside(link, "x", Accepted)
	if err != nil || !moved || aside != filepath.Join(root, "disk/etcd.bak-x") {
		t.Fatalf("got %s, %v, %v", aside, moved, err)
	}
	if err := Prepare(link, os.Getuid(), os.Getgid()); err != nil ||
		names(t, filepath.Join(root, "disk")) != "etcd etcd.bak-x" {
		t.Errorf("prepare: %v; %s", err, names(t, filepath.Join(root, "disk")))
	}
}

// TestSetAsideMount: a mount point cannot be renamed, so its content moves, all or nothing.
func TestAsideCommands(t *testing.T) {
	for _, mount := range []bool{false, true} {
		dir := filepath.Join(t.TempDir(), "etcd")
		for _, name := range []string{"member", "lost+found", "bak-1"} {
			if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		for _, args := range (Dir{Path: dir, Mount: mount}).AsideCommands("2") {
			out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
			if err != nil {
				t.Fatalf("%q: %v\n%s", args, err, out)
			}
		}
		aside := dir + ".bak-2"
		if mount {
			aside = filepath.Join(dir, "bak-2")
			if d, err := Inspect(dir); err != nil || !d.Empty {
				t.Errorf("%+v, %v", d, err)
			}
		}
		if !Exists(filepath.Join(aside, "member")) {
			t.Errorf("mount %t: %s lacks the data", mount, aside)
		}
	}
}

func TestSetAsideMount(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	dir := filepath.Join(t.TempDir(), "etcd")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("mount: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	fixture.Put(t, dir, "lost+found/.keep", "")
	fixture.Put(t, dir, "a.wal", "1")
	fixture.Put(t, dir, "member/snap/db", "data")
	if f, err := Inspect(dir); err != nil || !f.Mount || f.Empty {
		t.Errorf("look: %+v, %v", f, err)
	}
	// It was killed when one of two names had moved.
	fixture.Put(t, dir, "bak-x.part/a.wal", "1")
	if err := os.Remove(filepath.Join(dir, "a.wal")); err != nil {
		t.Fatal(err)
	}
	aside, moved, err := SetAside(dir, "x", Accepted)
	if err != nil || !moved || names(t, aside) != "a.wal member" || names(t, dir) != "bak-x lost+found" {
		t.Fatalf("got %s, %v, %v: %s", aside, moved, err, names(t, dir))
	}
	if err := Prepare(dir, 0, 0); err != nil {
		t.Errorf("prepare: %v", err)
	}
	fixture.Put(t, dir, "member/new", "")
	if _, moved, err := SetAside(dir, "x", Accepted); err != nil || moved ||
		names(t, filepath.Join(dir, "member")) != "new" {
		t.Errorf("again: %v, %v", moved, err)
	}
	if err := BringBack(dir, "x"); err == nil {
		t.Error("existing data was overwritten")
	}
	if _, _, err := SetAside(dir, "y", Accepted); err != nil {
		t.Fatal(err)
	}
	if err := BringBack(dir, "x"); err != nil || names(t, dir) != "a.wal bak-y lost+found member" {
		t.Errorf("brought back: %v; %s", err, names(t, dir))
	}
}

func TestHolder(t *testing.T) {
	dir := t.TempDir()
	if pid, err := Holder(dir); pid != 0 || err != nil {
		t.Errorf("no database: %d, %v", pid, err)
	}
	fixture.Put(t, dir, "member/snap/db", "x")
	if pid, err := Holder(dir); pid != 0 || err != nil {
		t.Errorf("no process holds the lock: got %d, %v", pid, err)
	}
	f, err := os.Open(filepath.Join(dir, "member/snap/db"))
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if pid, err := Holder(dir); pid != os.Getpid() && pid != -1 || err != nil {
		t.Errorf("this process: %d, %v", pid, err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if pid, err := Holder(dir); pid != 0 || err != nil {
		t.Errorf("given back: %d, %v", pid, err)
	}
}

func TestDisk(t *testing.T) {
	dir := t.TempDir()
	l, err := ProbeSync(t.Context(), filepath.Join(dir, "not/yet"), 50, 20*time.Second)
	if err != nil || l.Writes != 50 || l.P50 <= 0 || l.P50 > l.P99 || l.P99 > l.Max {
		t.Errorf("got %+v, %v", l, err)
	}
	if left := names(t, dir); left != "" {
		t.Errorf("the probe leaves %s", left)
	}
	if l, err := ProbeSync(t.Context(), dir, 1<<20, 30*time.Millisecond); err != nil || l.Writes == 0 ||
		l.Writes == 1<<20 {
		t.Errorf("bounded: %+v, %v", l, err)
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := ProbeSync(over, dir, 5, time.Second); err == nil {
		t.Error("an ended context is passed over")
	}
}
