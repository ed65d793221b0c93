package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/fixture"
)

// TestSuccessor: a directory is replaced and brought back by renaming, also at a mount point. Every call can
// be repeated.
func TestSuccessor(t *testing.T) {
	for name, mount := range map[string]bool{"beside": false, "inside a mount point": true} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "etcd")
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			if mount {
				if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
					t.Skipf("mount: %v: run `sudo make test test-extended`", err)
				}
				t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
			}
			fixture.Put(t, dir, "member/old", "")
			next, err := SuccessorPath(dir, "x")
			if err != nil || Exists(next) {
				t.Fatalf("got %s, %v", next, err)
			}
			fixture.Put(t, next, "member/new", "")
			member := filepath.Join(dir, "member")
			for range 2 {
				if err := Withdraw(dir, "x"); err != nil || names(t, member) != "old" {
					t.Errorf("withdrawn too early: %v; %s", err, names(t, member))
				}
			}
			if err := Succeed(dir, "x"); err == nil || names(t, member) != "old" {
				t.Errorf("the old directory was replaced before it was set aside: %s", names(t, member))
			}
			aside, moved, err := SetAside(dir, "x", Accepted)
			if err != nil || !moved || names(t, filepath.Join(aside, "member")) != "old" {
				t.Fatalf("set aside: %s, %v, %v", aside, moved, err)
			}
			for range 2 {
				if err := Succeed(dir, "x"); err != nil || names(t, member) != "new" || Exists(next) {
					t.Fatalf("replaced: %v; %s", err, names(t, member))
				}
			}
			for range 2 {
				if err := Withdraw(dir, "x"); err != nil || names(t, filepath.Join(next, "member")) != "new" {
					t.Fatalf("withdrawn: %v", err)
				}
			}
			if err := BringBack(dir, "x"); err != nil || names(t, member) != "old" {
				t.Errorf("brought back: %v; %s", err, names(t, member))
			}
		})
	}
}

// TestSucceedInterrupted brings the old data of a mount point back after a crash in the middle of Succeed.
func TestSucceedInterrupted(t *testing.T) {
	for _, member := range []string{"new-x.leaving/member", "member"} {
		dir := t.TempDir()
		if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m,mode=700"); err != nil {
			t.Skipf("mount: %v: run `sudo make test test-extended`", err)
		}
		t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
		fixture.Put(t, dir, "member/old", "")
		_, _, err := SetAside(dir, "x", Accepted)
		err = errors.Join(err, os.Mkdir(filepath.Join(dir, "new-x.leaving"), 0o700))
		fixture.Put(t, dir, member+"/new", "")
		if err := errors.Join(err, Withdraw(dir, "x"), BringBack(dir, "x")); err != nil {
			t.Fatalf("with %s: %v", member, err)
		}
		if names(t, dir+"/member") != "old" || names(t, dir+"/new-x/member") != "new" ||
			Exists(dir+"/new-x.leaving") {
			t.Errorf("with %s: got %s", member, names(t, dir))
		}
	}
}
