package rootdir

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// within fails a call that blocks, as a read of a FIFO does.
func within(t *testing.T, name string, call func() error) error {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- call() }()
	select {
	case err := <-done:
		return err
	case <-time.After(30 * time.Second):
		t.Fatalf("%s blocks", name)
		return nil
	}
}

// hostile puts everything that is not a regular file below dir, and returns the names.
func hostile(t *testing.T, dir string) []string {
	t.Helper()
	at := func(name string) string { return filepath.Join(dir, name) }
	if err := errors.Join(
		unix.Mkfifo(at("fifo"), 0o666), os.Mkdir(at("directory"), 0o700),
		os.Symlink("/etc/passwd", at("link")),
		os.Symlink("/dev/zero", at("endless")), os.Symlink("fifo", at("link-to-fifo")),
		os.Symlink("nowhere", at("dangling")),
	); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", at("socket"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	names := []string{"fifo", "directory", "link", "endless", "link-to-fifo", "dangling", "socket"}
	if unix.Mknod(at("device"), unix.S_IFCHR|0o666, int(unix.Mkdev(1, 5))) == nil { // /dev/zero; needs root
		names = append(names, "device")
	}
	return names
}

// TestOpenRefusesWhatIsNoFile: whatever file has the name, nothing blocks and nothing but a regular file is
// opened.
func TestOpenRefusesWhatIsNoFile(t *testing.T) {
	dir := t.TempDir()
	for _, name := range hostile(t, dir) {
		path := filepath.Join(dir, name)
		for _, flag := range []int{os.O_RDONLY, os.O_RDWR, os.O_WRONLY} {
			err := within(t, name, func() error {
				f, err := OpenFile(path, flag)
				if err == nil {
					_ = f.Close()
				}
				return err
			})
			if !errors.Is(err, ErrNotRegular) {
				t.Errorf("%s with flags %#x: got %v", name, flag, err)
			}
		}
		if text, err := ReadFile(path, 1<<20); err == nil {
			t.Errorf("%s: read %d bytes", name, len(text))
		}
	}
	if _, err := Open(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing: got %v", err)
	}
	if _, err := OpenFile(filepath.Join(dir, "new"), os.O_RDWR|os.O_CREATE); err == nil {
		t.Error("O_CREATE was taken")
	}
}

// TestReadFileIsBounded: a file of the exact bound is read, a longer or sparse one is refused.
func TestReadFileIsBounded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("12345"), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := ReadFile(path, 5); err != nil || string(text) != "12345" {
		t.Errorf("got %q, %v", text, err)
	}
	if err := os.Truncate(path, 1<<40); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadFile(path, 1<<20); !errors.Is(err, ErrTooLong) {
		t.Errorf("got %v", err)
	}
}

func TestNames(t *testing.T) {
	dir := t.TempDir()
	if names, err := Names(dir); err != nil || len(names) != 0 {
		t.Errorf("empty: got %v, %v", names, err)
	}
	all := hostile(t, dir)
	if names, err := Names(dir); err != nil || len(names) != len(all) {
		t.Errorf("got %v, %v", names, err)
	}
	if err := within(t, "a FIFO as directory",
		func() error { _, err := Names(filepath.Join(dir, "fifo")); return err }); !errors.Is(err,
		syscall.ENOTDIR) {
		t.Errorf("got %v", err)
	}
}

// TestOpenPrivate: a directory that another user owns, can write to or can replace by a link is refused.
func TestOpenPrivate(t *testing.T) {
	dir := t.TempDir()
	own, shared := filepath.Join(dir, "own"), filepath.Join(dir, "shared")
	if err := errors.Join(os.Mkdir(own, 0o700), os.Mkdir(shared, 0o700), os.Chmod(shared, 0o770),
		os.Symlink(own, filepath.Join(dir, "link"))); err != nil {
		t.Fatal(err)
	}
	root, err := openPrivate(own)
	if err != nil {
		t.Fatal(err)
	}
	_ = root.Close()
	var owner *OwnerError
	if _, err := openPrivate(shared); !errors.As(err, &owner) {
		t.Errorf("shared: got %v", err)
	}
	if _, err := openPrivate(filepath.Join(dir, "link")); err == nil {
		t.Error("a link was followed")
	}
	if os.Geteuid() != 0 {
		return
	}
	if err := os.Chown(own, 4711, 4711); err != nil {
		t.Fatal(err)
	}
	if _, err := openPrivate(own); !errors.As(err, &owner) || owner.UID != 4711 {
		t.Errorf("owned by another user: got %v", err)
	}
}

// TestOwnerIsInherited: what root makes in a daemon's directory is the daemon's, and what a link leads to is
// not.
func TestOwnerIsInherited(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	const daemon = 4711
	dir := t.TempDir()
	cache := filepath.Join(dir, "cache")
	if err := errors.Join(os.Mkdir(cache, 0o700), os.Chown(cache, daemon, daemon+1)); err != nil {
		t.Fatal(err)
	}
	spool := filepath.Join(cache, "a", "spool")
	for range 2 {
		if err := MkdirAll(spool, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.CreateTemp(spool, "x")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if err := InheritOwner(f); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{filepath.Dir(spool), spool, f.Name()} {
		st, err := os.Lstat(path)
		if err != nil {
			t.Fatal(err)
		}
		if uid, gid := ownerOf(st); uid != daemon || gid != daemon+1 {
			t.Errorf("%s belongs to %d:%d", path, uid, gid)
		}
	}
	// root's, linked into the daemon's directory under the name of a new file
	secret := filepath.Join(dir, "secret")
	if err := errors.Join(os.WriteFile(secret, nil, 0o600),
		os.Link(secret, filepath.Join(spool, "linked"))); err != nil {
		t.Fatal(err)
	}
	linked, err := os.OpenFile(filepath.Join(spool, "linked"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = linked.Close() }()
	if err := InheritOwner(linked); err == nil {
		t.Error("a file with another name was given away")
	}
	if st, err := os.Stat(secret); err != nil {
		t.Fatal(err)
	} else if uid, _ := ownerOf(st); uid != 0 {
		t.Errorf("the secret belongs to %d", uid)
	}
}

// TestMkdirAllAtOnce: programs of root's that make the same directory at the same time, and write to it at
// once, all succeed, and the directory belongs to the owner of the one above. (One used to find the other's
// file in it, and failed.)
func TestMkdirAllAtOnce(t *testing.T) {
	for _, uid := range []int{0, 65534} {
		if os.Geteuid() != 0 && uid != 0 {
			continue
		}
		above := t.TempDir()
		if os.Geteuid() == 0 {
			if err := os.Chown(above, uid, uid); err != nil {
				t.Fatal(err)
			}
		}
		for round := range 50 {
			dir := filepath.Join(above, fmt.Sprint(round), "state")
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() {
					if err := MkdirAll(dir, 0o700); err != nil {
						t.Error(err)
					}
					if f, err := os.CreateTemp(dir, ""); err != nil {
						t.Error(err)
					} else {
						_ = f.Close()
					}
				})
			}
			wg.Wait()
			st, err := os.Stat(dir)
			if err != nil {
				t.Fatal(err)
			}
			if owner, _ := ownerOf(st); os.Geteuid() == 0 && owner != uid {
				t.Errorf("%s belongs to %d, want %d", dir, owner, uid)
			}
		}
		if names, err := os.ReadDir(above); err != nil || len(names) != 50 {
			t.Errorf("%d directories, %v: want 50 and nothing else", len(names), err)
		}
	}
}
