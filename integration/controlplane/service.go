package controlplane

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"etcd-steward/integration/lab"
)

// A service is a supervised process. Components exit when they lose a lease, as they do on a busy machine.
type service struct {
	Log string // the path of the output of all its runs

	name string
	stop func() // nil unless it runs
}

func (p *Plane) newService(t lab.T, name string) *service {
	s := &service{name: name, Log: filepath.Join(p.dir, name+".log")}
	t.Cleanup(func() {
		s.Kill()
		if f, ok := t.(interface{ Failed() bool }); ok && f.Failed() {
			t.Logf("--- last lines of %s\n%s", name, (&lab.Process{Log: s.Log}).Tail(1<<10))
		}
	})
	return s
}

// Logged returns the lines in which the controller manager, the scheduler and kwok mention a text, or have
// ended.
func (p *Plane) Logged(text string) string {
	var found strings.Builder
	for _, s := range []*service{p.ControllerManager.service, p.Scheduler.service, p.Kubelets.kwok} {
		for line := range strings.Lines((&lab.Process{Log: s.Log}).Tail(4 << 20)) {
			if strings.Contains(line, text) || strings.HasPrefix(line, "--- ") {
				found.WriteString(s.name + ": " + line)
			}
		}
	}
	return found.String()
}

// Running reports whether the component was started and not killed since.
func (s *service) Running() bool { return s.stop != nil }

// Kill ends the component with SIGKILL and returns when it is gone.
func (s *service) Kill() {
	if s.Running() {
		s.stop()
		s.stop = nil
	}
}

// supervise runs a command line again and again until Kill, with a host name of its own.
func (s *service) supervise(t lab.T, host, program string, args ...string) {
	t.Helper()
	if s.Running() {
		return
	}
	out, err := os.OpenFile(s.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	check(t, "start "+s.name, err)
	s.stop = repeat(time.Second, func(ctx context.Context) {
		runtime.LockOSThread() // Pdeathsig is sent when the thread ends
		defer runtime.UnlockOSThread()
		cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{
			"-c", `echo "$0" >/proc/sys/kernel/hostname && exec "$@"`, host, program,
		}, args...)...)
		cmd.Env = []string{"GOGC=400", lab.Threads(), "HOME=" + filepath.Dir(s.Log)}
		cmd.Stdout, cmd.Stderr = out, out
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Setpgid: true, Pdeathsig: syscall.SIGKILL, Cloneflags: syscall.CLONE_NEWUTS,
		}
		_, _ = fmt.Fprintf(out, "--- %s ended: %v\n", s.name, cmd.Run())
	})
	end := s.stop
	s.stop = func() {
		end()
		_ = out.Close()
	}
}

// repeat calls work in the background, with pauses, until stop is called. That waits for work to return.
func repeat(pause time.Duration, work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			work(ctx)
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}
