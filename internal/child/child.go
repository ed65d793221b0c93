// Package child runs the scratch servers of a drill. They get nothing of this process's environment, and end
// with it however it ends.
package child

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"etcd-steward/internal/platform"
	"etcd-steward/internal/term"
)

// logTail is how much of a log is searched for the reason of an exit.
const logTail = 64 << 10

// A Process is a running server.
type Process struct {
	log   string
	kill  context.CancelFunc
	ended chan struct{}
	err   error // valid once ended is closed
}

// Start runs a program in dir, with its standard error in the file NAME.log there. stdout may be nil.
func Start(ctx context.Context, dir, name string, argv []string, stdout *os.File) (*Process, error) {
	p := &Process{log: filepath.Join(dir, name+".log"), ended: make(chan struct{})}
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()
	ctx, p.kill = context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, []string{"GOMEMLIMIT=off"}, log
	if stdout != nil {
		cmd.Stdout = stdout
	}
	// In its own process group, Ctrl-C does not look like a crash.
	cmd.SysProcAttr = platform.Child(0)
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig is sent when the thread ends, not the process
		defer runtime.UnlockOSThread()
		defer close(p.ended)
		err := cmd.Start()
		if started <- err; err == nil {
			p.err = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		p.kill()
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	return p, nil
}

// While returns a context that also ends with the process.
func (p *Process) While(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-p.ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// Ended returns a channel that is closed when the process is gone.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Stop kills the process, and waits until it is gone.
func (p *Process) Stop() {
	p.kill()
	<-p.ended
}

// Starved returns an error if the process has ended for a reason that says nothing about its data: a signal
// from outside, as when memory is short, or a lack of space or file descriptors. Call it before Stop.
func (p *Process) Starved() error {
	select {
	case <-p.ended:
	default:
		return nil
	}
	if exit, ok := errors.AsType[*exec.ExitError](p.err); ok {
		status, _ := exit.Sys().(syscall.WaitStatus)
		if s := status.Signal(); s == syscall.SIGKILL || s == syscall.SIGTERM {
			return fmt.Errorf("ended from outside, perhaps for lack of memory: %w", p.err)
		}
	}
	tail := p.tail()
	for _, lack := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.ENOMEM, syscall.EMFILE} {
		if bytes.Contains(tail, []byte(lack.Error())) {
			return lack
		}
	}
	if bytes.Contains(tail, []byte("out of memory")) {
		return syscall.ENOMEM
	}
	return nil
}

// LastWords returns the line of the log that most likely says what is wrong. It may quote data.
func (p *Process) LastWords() string {
	var last []byte
	for line := range bytes.Lines(p.tail()) {
		if line = bytes.TrimSpace(line); len(line) == 0 || bytes.HasPrefix(line, []byte("hint: ")) {
			continue
		}
		last = line
		if bytes.HasPrefix(line, []byte("panic: ")) || bytes.HasPrefix(line, []byte("fatal error: ")) {
			break
		}
	}
	return term.Clean(fmt.Sprintf("%.400s", last))
}

func (p *Process) tail() []byte {
	f, err := os.Open(p.log)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	_, _ = f.Seek(-logTail, io.SeekEnd) // a shorter log is read from its beginning
	text, _ := io.ReadAll(io.LimitReader(f, logTail))
	return text
}
