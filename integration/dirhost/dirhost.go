// Package dirhost makes machines that are directories. What systemd is elsewhere runs the only unit of such a
// machine, a real etcd, as a process that outlives its parent.
package dirhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
)

// Host is a machine whose files are below Root. It implements [control.Services].
type Host struct {
	Root    string
	Etcd    string            // the program
	Instead map[string]string // settings that etcd gets although the files say otherwise
}

var _ control.Services = Host{}

// New makes a machine whose etcd.service has the given environment file. It ends with the test.
func New(t testing.TB, name, etcd, env string) Host {
	t.Helper()
	h := Host{Root: t.TempDir(), Etcd: etcd}
	fixture.Put(t, h.Root, "etc/systemd/system/etcd.service",
		"[Service]\nType=notify\nEnvironmentFile=/etc/etcd.env\nExecStart=/usr/bin/etcd\n"+
			"StandardError=append:/etcd.log\n")
	fixture.Put(t, h.Root, "etc/etcd.env", env)
	if etcd != "" {
		installProgram(t, etcd, filepath.Join(h.Root, "usr/bin/etcd"))
	}
	t.Cleanup(func() {
		if lock, err := h.awaitJob(); err == nil {
			_ = lock.Close()
		}
		if pid := h.PID(); pid != 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		if t.Failed() {
			text, _ := os.ReadFile(filepath.Join(h.Root, "etcd.log"))
			t.Logf("etcd on %s: %s", name, text[max(0, len(text)-4000):])
		}
	})
	return h
}

// installProgram links a program, or copies it from another file system.
func installProgram(t testing.TB, from, to string) {
	t.Helper()
	err := os.MkdirAll(filepath.Dir(to), 0o755)
	if err == nil && os.Link(from, to) != nil {
		var text []byte
		if text, err = os.ReadFile(from); err == nil {
			err = os.WriteFile(to, text, 0o755) //nolint:gosec // a program
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Env returns the environment file.
func (h Host) Env(t testing.TB) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(h.Root, "etc/etcd.env"))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Control returns the control of the machine as it is now.
func (h Host) Control() *control.Control {
	return &control.Control{Machine: host.Detect(h.Root), Services: h, Patience: time.Minute}
}

func (h Host) pidFile() string { return filepath.Join(h.Root, "etcd.pid") }

// PID returns the process of etcd; 0 if it does not run.
func (h Host) PID() int {
	text, err := os.ReadFile(h.pidFile())
	if err != nil {
		return 0
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return 0
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil || strings.Contains(string(stat), ") Z ") {
		return 0
	}
	return pid
}

// restartJob ends the process $OLD and becomes the next one. Like a job of systemd, it outlives its caller.
// It holds the lock of awaitJob until the new process is recorded in the file $0.
const restartJob = `
if [ "$OLD" != 0 ]; then
	kill "$OLD"
	n=0
	while read -r _ _ state _ <"/proc/$OLD/stat" && [ "$state" != Z ]; do
		[ $((n += 1)) -lt 1500 ] || kill -9 "$OLD"
		sleep 0.02
	done
fi 2>/dev/null
echo $$ >"$0.new" && mv "$0.new" "$0"
exec "$@" 3>&-`

// awaitJob waits until no restart is pending. No other job begins until the result is closed.
func (h Host) awaitJob() (*os.File, error) {
	lock, err := os.Open(h.Root)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// Do implements control.Services.
func (h Host) Do(_ context.Context, verb control.Verb, _ string) error {
	lock, err := h.awaitJob()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	if verb == control.VerbStop {
		return h.stop()
	}
	if h.PID() != 0 && verb != control.VerbRestart {
		return nil
	}
	m := host.Detect(h.Root)
	e, err := m.Etcd("")
	if err != nil {
		return err
	}
	if e.Held {
		return errors.New("assertion failed: it is held")
	}
	args := []string{"--unsafe-no-fsync", "--log-level=warn"}
	for flag, s := range e.Settings {
		value := s.Value
		if flag == "data-dir" || strings.HasSuffix(flag, "-file") {
			value = m.Path(value)
		}
		args = append(args, "--"+flag+"="+cmp.Or(h.Instead[flag], value))
	}
	log, err := os.OpenFile(filepath.Join(h.Root, "etcd.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	// A start is a job too. If its caller recorded the process, a crash before that would leave an etcd that
	// nothing can stop.
	cmd := exec.Command("sh", append([]string{"-c", restartJob, h.pidFile(), h.Etcd}, args...)...)
	cmd.Env = append(os.Environ(), "OLD="+strconv.Itoa(h.PID()))
	cmd.ExtraFiles = []*os.File{lock}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }()
	if verb == control.VerbRestart {
		return nil
	}
	_ = lock.Close()
	lock, err = h.awaitJob() // until the process is recorded
	return err
}

func (h Host) stop() error {
	pid := h.PID()
	if pid == 0 {
		return nil
	}
	_ = syscall.Kill(pid, syscall.SIGTERM)
	for begun := time.Now(); h.PID() != 0; time.Sleep(5 * time.Millisecond) {
		if time.Since(begun) > 30*time.Second {
			return errors.New("etcd does not end")
		}
	}
	return nil
}

// Enable implements control.Services.
func (h Host) Enable(context.Context, string, bool) error { return nil }

// Unmask implements control.Services.
func (h Host) Unmask(context.Context, string) error { return nil }

// Reload implements control.Services.
func (h Host) Reload(context.Context) error { return nil }

// State implements control.Services.
func (h Host) State(context.Context, string) (control.UnitState, error) {
	st := control.UnitState{Load: "loaded", Active: "inactive", PID: h.PID()}
	if st.PID != 0 {
		st.Active = "active"
	}
	return st, nil
}
