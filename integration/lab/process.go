package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Process is a child that the lab started. Its output goes to a file that is shown when the test fails.
type Process struct {
	Name string
	Log  string // path of its combined output
	cmd  *exec.Cmd
	done chan struct{}
	err  error
	stop sync.Once
}

// Start runs cmd until the test ends (SIGTERM, then SIGKILL after 10 s) or until Stop or Kill.
func Start(t T, name string, cmd *exec.Cmd) *Process {
	t.Helper()
	SkipShort(t)
	p := &Process{
		Name: name, Log: filepath.Join(t.TempDir(), name+".log"), cmd: cmd,
		done: make(chan struct{}),
	}
	out, err := os.Create(p.Log)
	if err != nil {
		t.Fatalf("start %s: %v", name, err)
	}
	cmd.Stdout, cmd.Stderr = out, out
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Pdeathsig = true, syscall.SIGKILL
	started := make(chan error)
	go func() {
		// The child of a killed test must end too. Linux ties that to the thread that started it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
		}
		_ = out.Close()
		close(p.done)
	}()
	if err := <-started; err != nil {
		t.Fatalf("start %s: %v", name, err)
	}
	t.Cleanup(func() {
		p.Stop()
		if f, ok := t.(interface{ Failed() bool }); ok && f.Failed() {
			t.Logf("--- last lines of %s\n%s", name, p.Tail(4<<10))
		}
	})
	return p
}

// Threads returns the tier's GOMAXPROCS, for a child that does not inherit the environment.
func Threads() string { return "GOMAXPROCS=" + os.Getenv("GOMAXPROCS") }

// Collections returns the tier's GOGC, likewise.
func Collections() string { return "GOGC=" + os.Getenv("GOGC") }

// PID is the child's process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done is closed when the child has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Ended reports whether the child has ended.
func (p *Process) Ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Printed returns the child's output on one line, since programs wrap their text.
func (p *Process) Printed() string { return strings.Join(strings.Fields(p.Tail(1<<20)), " ") }

// Err is how the child ended; only after Done.
func (p *Process) Err() error { return p.err }

// Signal sends sig to the child.
func (p *Process) Signal(sig os.Signal) error { return p.cmd.Process.Signal(sig) }

// Stop asks the child to end, and makes it after 10 s. It returns when the child is gone.
func (p *Process) Stop() {
	p.stop.Do(func() {
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-p.done:
		case <-time.After(10 * time.Second):
			_ = p.cmd.Process.Kill()
		}
	})
	<-p.done
}

// Kill ends the child at once with SIGKILL and returns when it is gone.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Tail is the end of the child's output, at most n bytes.
func (p *Process) Tail(n int64) string {
	f, err := os.Open(p.Log)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = f.Close() }()
	if st, err := f.Stat(); err == nil && st.Size() > n {
		_, _ = f.Seek(-n, 2)
	}
	b := make([]byte, n)
	k, _ := f.Read(b)
	return string(b[:k])
}

// alive is an error once the child has ended: nothing to wait for then.
func (p *Process) alive() error {
	if p.Ended() {
		return fmt.Errorf("%s ended: %s\n%s", p.Name, p.cmd.ProcessState, p.Tail(2<<10))
	}
	return nil
}
