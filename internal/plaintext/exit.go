package plaintext

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"runtime/pprof"
	"syscall"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/fail"
)

// Main runs a program and exits. It removes what is still owned, also if run panics.
func Main(run func() fail.Code) {
	os.Exit(int(func() fail.Code {
		defer removeAll()
		return run()
	}()))
}

// crashed is the exit code of Go's own handler of SIGQUIT.
const crashed = 2

// Watch returns a context that ends at one of the interrupts, or when the reader of standard output or
// standard error has gone. The program then ends in order. A further interrupt ends it at once, as SIGQUIT
// and SIGABRT do, after all that is owned was removed.
//
// SIGHUP stays ignored under nohup, and is never a further interrupt: the kernel and the shell each send one.
func Watch(interrupts ...os.Signal) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals, pipes := make(chan os.Signal, 8), make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGQUIT, syscall.SIGABRT)
	signal.Notify(pipes, syscall.SIGPIPE)
	for _, s := range interrupts {
		if s != syscall.SIGHUP || !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	stopped := make(chan struct{})
	go func() {
		for isInterrupted := false; ; {
			select {
			case <-stopped:
				return
			case <-pipes:
				if outputClosed() { // sockets raise it too
					cancel(fail.Mark(context.Canceled, syscall.EPIPE))
				}
			case s := <-signals:
				switch {
				case s == syscall.SIGQUIT || s == syscall.SIGABRT:
					var stacks bytes.Buffer
					_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // before they change
					cancel(nil)
					removeAll()
					_, _ = stacks.WriteTo(os.Stderr)
					os.Exit(crashed)
				case s == syscall.SIGHUP:
				case isInterrupted:
					removeAll()
					os.Exit(int(fail.Interrupted))
				default:
					isInterrupted = true
				}
				cancel(nil)
			}
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		signal.Stop(pipes)
		close(stopped)
		cancel(nil)
	}
}

// LostReader reports whether a program has failed with err because its output was closed, as by `| head`.
func LostReader(ctx context.Context, err error) bool {
	return errors.Is(cmp.Or(context.Cause(ctx), err), syscall.EPIPE) && outputClosed()
}

// outputClosed reports whether standard output or standard error is a pipe or a socket without a reader.
func outputClosed() bool {
	for _, f := range []*os.File{os.Stdout, os.Stderr} {
		st, err := f.Stat()
		if err != nil || st.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
			continue
		}
		polled := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}} //nolint:gosec // 1 or 2
		for err = unix.EINTR; err == unix.EINTR; {                         //nolint:errorlint // not wrapped
			_, err = unix.Poll(polled, 0)
		}
		if polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0 {
			return true
		}
	}
	return false
}
