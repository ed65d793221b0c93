package disk

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// within fails a call that blocks.
func within(t *testing.T, what string, call func() error) error {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- call() }()
	select {
	case err := <-done:
		return err
	case <-time.After(30 * time.Second):
		t.Fatalf("%s blocks", what)
		return nil
	}
}

// TestHostileDataDirectory: nothing that etcd's user puts under the names of etcd's files blocks a reader, or
// is read.
func TestHostileDataDirectory(t *testing.T) {
	fifo := func(path string) error { return unix.Mkfifo(path, 0o666) }
	for what, put := range map[string]func(path string) error{
		"a FIFO":                      fifo,
		"a link to an endless device": func(path string) error { return os.Symlink("/dev/zero", path) },
		"a link to a FIFO": func(path string) error {
			return errors.Join(fifo(path+"-real"), os.Symlink(path+"-real", path))
		},
		"a directory": func(path string) error { return os.Mkdir(path, 0o700) },
		"an endless file": func(path string) error {
			return errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 1<<40))
		},
	} {
		for _, name := range []string{
			"member/wal/0000000000000000-0000000000000000.wal", "member/snap/db",
			"member/wal", "member",
		} {
			t.Run(what+" as "+strings.ReplaceAll(name, "/", "-"), func(t *testing.T) {
				dir := filepath.Join(t.TempDir(), "etcd")
				if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700),
					put(filepath.Join(dir, name))); err != nil {
					t.Fatal(err)
				}
				m := &host.Machine{Root: "/"}
				e := &host.Workload{Settings: conf.Settings{"data-dir": {Value: dir}}}
				if err := within(t, "reading whose data it is", func() error {
					_, err := m.Whose(e)
					return err
				}); err == nil {
					t.Error("it has an identity")
				}
				_ = within(t, "asking for the lock", func() error { _, err := Holder(dir); return err })
				_ = within(t, "looking", func() error {
					_,
						err := Inspect(filepath.Join(dir, "member"))
					return err
				})
				if err := within(t, "setting aside",
					func() error { _, _, err := SetAside(dir, "x", Accepted); return err }); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// TestAsideFollowsNoLinkOfOthers: etcd's user cannot make root rename or chown a directory elsewhere by
// putting a link in the way.
func TestAsideFollowsNoLinkOfOthers(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	const other = 4711
	root := t.TempDir()
	// the test's own directory, through which the other user passes
	if err := os.Chmod(filepath.Dir(root), 0o755); err != nil {
		t.Fatal(err)
	}
	fixture.Put(t, root, "victim/etcd/file", "root's")
	home := filepath.Join(root, "home")
	if err := errors.Join(os.Mkdir(filepath.Join(root, "victim/empty"), 0o700), os.Mkdir(home, 0o755),
		os.Chown(home, other, other)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-euc",
		`ln -s ../victim/etcd data; ln -s ../victim up; ln -s ../victim/empty empty; ln -s ../victim/new new`)
	cmd.Dir, cmd.SysProcAttr = home,
		&syscall.SysProcAttr{Credential: &syscall.Credential{Uid: other, Gid: other}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, name := range []string{"data", "up/etcd", "empty", "new"} {
		dir := filepath.Join(home, name)
		_, _, aside := SetAside(dir, "x", Accepted)
		for what, err := range map[string]error{
			"set aside": aside, "bring back": BringBack(dir, "x"),
			"prepare": Prepare(dir, other, other),
		} {
			if err == nil || fail.ExitCode(err) != fail.Unsafe &&
				!strings.Contains(err.Error(), "not empty") {
				t.Errorf("%s %s: got %v", what, name, err)
			}
		}
	}
	if got := names(t, filepath.Join(root, "victim")); got != "empty etcd" {
		t.Errorf("root's directory holds %s", got)
	}
	for _, dir := range []string{"victim/etcd", "victim/empty"} {
		st, err := os.Stat(filepath.Join(root, dir))
		if err != nil || st.Sys().(*syscall.Stat_t).Uid != 0 {
			t.Errorf("%s was given away: %v", dir, err)
		}
	}
}

// TestSuffixIsNoPath: what undoes a renaming takes no path in place of a suffix.
func TestSuffixIsNoPath(t *testing.T) {
	for _, suffix := range []string{"", "x/../../etc", "a\x00b"} {
		if err := BringBack(t.TempDir(), suffix); err == nil {
			t.Errorf("suffix %q is accepted", suffix)
		}
	}
}
