package standby

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func require(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openWith(t *testing.T, path string, flag int) *os.File {
	f, err := os.OpenFile(path, flag, 0o600)
	require(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

// KeptAccess are the ways in which the owner of a file can keep access to it, or influence on it.
var KeptAccess = map[string]func(t *testing.T, path string) (release func()){
	"a reader": func(t *testing.T, path string) func() {
		f := openWith(t, path, os.O_RDONLY)
		return func() { f.Close() }
	},
	"a writer": func(t *testing.T, path string) func() {
		f := openWith(t, path, os.O_WRONLY)
		return func() { f.Close() }
	},
	"a mapping": func(t *testing.T, path string) func() {
		f := openWith(t, path, os.O_RDWR)
		data, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_WRITE, unix.MAP_SHARED)
		require(t, errors.Join(err, f.Close()))
		return func() { unix.Munmap(data) }
	},
	"a descriptor in a socket": func(t *testing.T, path string) func() {
		f := openWith(t, path, os.O_RDWR)
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		require(t, err)
		require(t, unix.Sendmsg(pair[0], []byte{0}, unix.UnixRights(int(f.Fd())), nil, 0))
		require(t, errors.Join(f.Close(), unix.Close(pair[0])))
		return func() { unix.Close(pair[1]) }
	},
	"a page in a pipe": func(t *testing.T, path string) func() {
		f := openWith(t, path, os.O_RDONLY)
		r, w, err := os.Pipe()
		require(t, err)
		_, err = unix.Splice(int(f.Fd()), nil, int(w.Fd()), nil, 1, 0)
		require(t, errors.Join(err, f.Close(), w.Close()))
		return func() { r.Close() }
	},
	"an inode flag": func(t *testing.T, path string) func() {
		require(t, exec.Command("chattr", "+S", path).Run())
		return func() { exec.Command("chattr", "-S", path).Run() }
	},
	"a hard link": func(t *testing.T, path string) func() {
		require(t, os.Link(path, path+".link"))
		return func() { os.Remove(path + ".link") }
	},
	"an ACL": func(t *testing.T, path string) func() {
		// Version 2, then u::rw u:997:rw g:: m::rw o::, as in linux/posix_acl_xattr.h.
		const name, noID = "system.posix_acl_access", "\xff\xff\xff\xff"
		const acl = "\x02\x00\x00\x00\x01\x00\x06\x00" + noID + "\x02\x00\x06\x00\xe5\x03\x00\x00" +
			"\x04\x00\x00\x00" + noID + "\x10\x00\x06\x00" + noID + "\x20\x00\x00\x00" + noID
		require(t, unix.Setxattr(path, name, []byte(acl), 0))
		return func() { unix.Removexattr(path, name) }
	},
}

// TestTakeOver lets the owner act between the first check and the rename.
func TestTakeOver(t *testing.T) {
	takeOver := func(attack func(path string)) error {
		path := filepath.Join(t.TempDir(), dbName)
		require(t, os.WriteFile(path, []byte("pages"), 0o600))
		s := source{file: openWith(t, path, os.O_RDONLY)}
		s.info, _ = s.file.Stat()
		dst := openWith(t, path+".new", os.O_RDWR|os.O_CREATE)
		if !s.movableTo(dst) {
			t.Skip("needs ext4 or XFS")
		}
		attack(path)
		require(t, os.Rename(path, dst.Name()))
		return s.takeOver(dst)
	}
	require(t, takeOver(func(string) {}))
	for name, keep := range KeptAccess {
		if takeOver(func(path string) { t.Cleanup(keep(t, path)) }) == nil {
			t.Errorf("taken despite %s", name)
		}
	}
	if takeOver(func(path string) {
		require(t, errors.Join(os.Rename(path, path+".kept"), os.Symlink(path+".kept", path)))
	}) == nil {
		t.Error("a symbolic link was taken")
	}
}
