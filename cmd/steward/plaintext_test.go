package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// markedBackups are a store and a file, both encrypted, of an etcd whose values are secretValue.
type markedBackups struct {
	env  []string
	file string
}

func newMarkedBackups(t *testing.T) markedBackups {
	etcd, dir := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}), t.TempDir()
	client := etcd.Client(t)
	for i := range 12 {
		forge.Must(client.Put(t.Context(), fmt.Sprint("/k", i), strings.Repeat(secretValue, 30_000)))
	}
	id, identity := forge.Must(age.GenerateX25519Identity()), filepath.Join(dir, "id.txt")
	forge.Must(0, os.WriteFile(identity, []byte(id.String()), 0o600))
	b := markedBackups{env: []string{
		"STEWARD_CONFIG=" + os.DevNull, "STEWARD_STORE=" + t.TempDir(), "STATE_DIRECTORY=" + dir,
		"STEWARD_IDENTITY=" + identity, "ETCDCTL_ENDPOINTS=" + etcd.Endpoint(0), lab.Threads(),
	}}
	create := b.command(t.TempDir(), "backup create --recipient "+id.Recipient().String())
	if said, err := create.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	b.file = filepath.Join(dir, "s.db.age")
	f := forge.Must(os.Create(b.file))
	sealed, export := forge.Must(age.Encrypt(f, id.Recipient())), b.command(t.TempDir(), "backup export newest --to -")
	export.Stdout = sealed
	forge.Must(0, errors.Join(export.Run(), sealed.Close(), f.Close()))
	return b
}

// command returns a steward whose files are all below dir.
func (b markedBackups) command(dir, line string) *exec.Cmd {
	cmd := exec.Command(forge.Must(os.Executable()), strings.Fields(strings.ReplaceAll(line, "FILE", b.file))...)
	cmd.Args[0], cmd.Dir = "steward", dir // testscript runs the program by its name
	cmd.Env = append(cmd.Environ(), b.env...)
	for _, name := range []string{"HOME", "TMPDIR", "CACHE_DIRECTORY", "STEWARD_STATE"} {
		cmd.Env = append(cmd.Env, name+"="+dir)
	}
	return cmd
}

func isMarked(path string) bool {
	content, _ := os.ReadFile(path)
	return bytes.Contains(content, []byte(secretValue))
}

// markedFiles searches a directory, except the result that a person has asked for.
func markedFiles(dir string) (found []string) {
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && !strings.HasPrefix(path+"/", dir+"/result/") && isMarked(path) {
			found = append(found, path)
		}
		return nil
	})
	return found
}

// stopWhileDecrypted starts a command, and leaves it stopped at a moment when it has the marked value in a
// file, with or without a name. meanwhile is called at each try. On a busy machine, the command can run to
// its end between two tries. It is then started again.
func stopWhileDecrypted(t *testing.T, cmd *exec.Cmd, meanwhile func()) {
	t.Helper()
	for starts := 1; !catchDecrypted(t, cmd, meanwhile); starts++ {
		if err := cmd.Wait(); starts == 10 {
			t.Fatalf("it has ended before it was seen to decrypt: %v", err)
		}
		forge.Must(0, os.RemoveAll(filepath.Join(cmd.Dir, "result")))
		*cmd = exec.Cmd{
			Path: cmd.Path, Args: cmd.Args, Env: cmd.Env, Dir: cmd.Dir, Stdin: cmd.Stdin, Stderr: cmd.Stderr,
			SysProcAttr: cmd.SysProcAttr,
		}
	}
}

// catchDecrypted reports false if the command has ended instead.
func catchDecrypted(t *testing.T, cmd *exec.Cmd, meanwhile func()) bool {
	forge.Must(0, cmd.Start())
	process := cmd.Process
	t.Cleanup(func() { _ = process.Kill() })
	for pid := cmd.Process.Pid; ; time.Sleep(time.Millisecond) {
		meanwhile()
		forge.Must(0, cmd.Process.Signal(syscall.SIGSTOP))
		const untilStopped = unix.WSTOPPED | unix.WEXITED | unix.WNOWAIT
		forge.Must(0, unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), untilStopped, nil))
		open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		if len(open) == 0 {
			return false
		}
		for _, fd := range open {
			if path, _ := os.Readlink(fd); strings.HasPrefix(path, cmd.Dir) && isMarked(fd) {
				return true
			}
		}
		forge.Must(0, cmd.Process.Signal(syscall.SIGCONT))
	}
}

// An ending starts a command, and makes it end while it has decrypted data.
type ending func(*testing.T, *exec.Cmd)

func bySignals(all ...syscall.Signal) ending {
	return func(t *testing.T, cmd *exec.Cmd) {
		stopWhileDecrypted(t, cmd, func() {})
		for _, s := range append(all, syscall.SIGCONT) {
			_ = cmd.Process.Signal(s) // it may be gone
		}
	}
}

func byClosedPipe(t *testing.T, cmd *exec.Cmd) {
	r, w, err := os.Pipe()
	forge.Must(0, errors.Join(err, r.Close()))
	defer w.Close()
	if cmd.Stdout = w; cmd.Stderr == nil {
		cmd.Stderr = w
	}
	forge.Must(0, cmd.Start())
}

// giveTerminal returns the master of the command's controlling terminal.
func giveTerminal(t *testing.T, cmd *exec.Cmd) (screen *os.File) {
	screen, tty, err := lab.OpenTerminal(200, 30)
	if err != nil {
		t.Skipf("no pseudo-terminals here: %v", err)
	}
	t.Cleanup(func() { _ = tty.Close() })
	cmd.Stdin, cmd.Stderr, cmd.SysProcAttr = tty, tty, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	return screen
}

func byClosedTerminal(t *testing.T, cmd *exec.Cmd) {
	screen := giveTerminal(t, cmd)
	fd := int(screen.Fd())
	forge.Must(0, unix.SetNonblock(fd, true))
	stopWhileDecrypted(t, cmd, func() { _, _ = unix.Read(fd, make([]byte, 1<<16)) })
	forge.Must(0, screen.Close())
	_ = cmd.Process.Signal(syscall.SIGCONT) // the kernel sends one too
}

// TestNoPlaintextStays searches the disk for a marked value after each way of ending each command that
// decrypts. Those that need only unnamed files are also killed.
func TestNoPlaintextStays(t *testing.T) {
	t.Parallel()
	b := newMarkedBackups(t)
	const restore = "restore data-dir --yes --clone --data-dir result"
	for line, isUnnamed := range map[string]bool{
		"backup verify":                    true,
		"keys get /k --prefix":             true,
		"kube get secrets -A":              true,
		"backup verify --deep":             false,
		"backup verify --from-file FILE":   false,
		"backup export newest --to result": false,
		"backup export newest --to -":      false,
		"keys get /k1 --from-file FILE":    false,
		"drill":                            false,
		restore:                            false,
		restore + " --from-file FILE --name m1 --initial-advertise-peer-urls http://127.0.0.1:1": false,
		"restore survivor --from-file FILE --to result":                                          false,
	} {
		endings := map[string]ending{
			"SIGINT": bySignals(syscall.SIGINT), "SIGTERM": bySignals(syscall.SIGTERM),
			"SIGHUP": bySignals(syscall.SIGHUP), "SIGQUIT": bySignals(syscall.SIGQUIT),
			"two signals": bySignals(syscall.SIGINT, syscall.SIGTERM),
			"closed pipe": byClosedPipe, "closed terminal": byClosedTerminal,
		}
		if isUnnamed {
			endings["SIGKILL"] = bySignals(syscall.SIGKILL)
		}
		for how, end := range endings {
			t.Run(line+"/"+how, func(t *testing.T) {
				dir := forge.Must(os.MkdirTemp(filepath.Dir(b.file), "run"))
				defer os.RemoveAll(dir)
				cmd := b.command(dir, line)
				end(t, cmd)
				err := cmd.Wait()
				if left := markedFiles(dir); len(left) > 0 {
					t.Errorf("after %v, these have decrypted data: %q", err, left)
				}
			})
		}
	}
}

// TestHangupAndClosedPipe checks how a command ends: not at all under nohup, and quietly before `| head`.
func TestHangupAndClosedPipe(t *testing.T) {
	t.Parallel()
	b := newMarkedBackups(t)
	cmd := b.command(t.TempDir(), "backup verify --deep")
	bySignals(syscall.SIGHUP)(t, cmd)
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != int(fail.Interrupted) {
		t.Errorf("after SIGHUP: %v", err)
	}

	cmd = b.command(t.TempDir(), "backup verify --deep")
	cmd.Path, cmd.Args = forge.Must(exec.LookPath("nohup")), append([]string{"nohup"}, cmd.Args...)
	bySignals(syscall.SIGHUP)(t, cmd)
	if err := cmd.Wait(); err != nil {
		t.Errorf("after SIGHUP under nohup: %v", err)
	}

	for _, line := range []string{"keys get /k --prefix", "backup export newest --to -"} {
		var said strings.Builder
		cmd = b.command(t.TempDir(), line)
		cmd.Stderr = &said
		byClosedPipe(t, cmd)
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 141 || strings.Contains(said.String(), "steward:") {
			t.Errorf("%s, into a closed pipe: %v: %s", line, err, &said)
		}
	}
}

// TestPlanLosesItsTerminal closes the terminal in the middle of a step, which must not count as a failure.
func TestPlanLosesItsTerminal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := markedBackups{env: []string{
		"STEWARD_CONFIG=" + os.DevNull, "STEWARD_STORE=" + t.TempDir(), "STEWARD_CLUSTER=main", "WORLD=" + dir,
		"STATE_DIRECTORY=" + dir,
	}}
	open := b.command(dir, "m1/a m1/b<a")
	open.Args[0] = "planner"
	id := strings.TrimSpace(string(forge.Must(open.Output())))
	status := func() string {
		text, _ := b.command(dir, "plan status -o json "+id).Output()
		return string(text)
	}
	stuck, run := filepath.Join(dir, "b.stuck"), "plan run --yes --party m1 "+id
	forge.Must(0, os.WriteFile(stuck, nil, 0o600))
	cmd := b.command(dir, run)
	screen := giveTerminal(t, cmd)
	forge.Must(0, cmd.Start())
	lab.Eventually(t, time.Minute, "the second step has begun", func() error {
		if now := status(); !strings.Contains(now, `"done"`) || !strings.Contains(now, `"begun"`) {
			return errors.New(now)
		}
		return nil
	})
	forge.Must(0, screen.Close())
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != int(fail.Interrupted) {
		t.Errorf("it ends with %v", err)
	}
	if now := status(); !strings.Contains(now, `"begun"`) || !strings.Contains(now, `"done"`) {
		t.Errorf("the steps have changed: %s", now)
	}
	forge.Must(0, os.Remove(stuck))
	if said, err := b.command(dir, run).CombinedOutput(); err != nil {
		t.Errorf("resuming: %v: %s", err, said)
	}
	forge.Must(os.Stat(filepath.Join(dir, "b")))
}
