// Package lab runs real parts for tests, the demo and the benchmarks: etcd 3.5 to 3.7, versitygw over TLS,
// certificates. Everything listens on loopback, ends with the test that started it, and is found by the ids
// that were started, never by name. It promises nothing to users; only tests and cmd-line drivers under
// integration/ import it.
package lab

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"
)

// T is what the lab needs of a test; the demo and the benchmarks bring their own.
type T interface {
	Helper()
	Logf(format string, args ...any)
	Fatalf(format string, args ...any)
	Cleanup(func())
	TempDir() string
	Context() context.Context
}

var _ T = (*testing.T)(nil)

// Busy returns how long something may take in a test that takes less than d on an idle machine: three times
// as long under the race detector. Such limits find what hangs; they measure nothing.
func Busy(d time.Duration) time.Duration {
	if Racing {
		return 3 * d
	}
	return d
}

// Eventually polls until cond returns nil, and fails the test with its last error when that takes longer than
// Busy allows. Use it only where there is no event to wait for.
func Eventually(t T, within time.Duration, what string, cond func() error) {
	t.Helper()
	within = Busy(within)
	start := time.Now()
	deadline := start.Add(within)
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		asked := time.Now()
		err := cond()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %v: %v", what, within, err)
		}
		begun := time.Now()
		if testing.Testing() { // a condition that starts processes must not starve the work that it waits for
			pause = max(pause, min(3*begun.Sub(asked), begun.Sub(start)/4, time.Second))
		}
		select {
		case <-time.After(pause):
			if late := time.Since(begun) - pause; late > time.Second {
				deadline = deadline.Add(late) // the machine stood still, and others have not caught up yet
			}
		case <-t.Context().Done():
			t.Fatalf("%s: %v", what, t.Context().Err())
		}
	}
}

// RunAtOnce lets n parallel tests of a package run at once, not one per processor: for tests that mostly
// wait. TestMain calls it before it runs them. The flag -parallel overrides it.
func RunAtOnce(n int) {
	if f := flag.Lookup("test.parallel"); f != nil {
		_ = f.Value.Set(strconv.Itoa(max(n, runtime.GOMAXPROCS(0))))
	}
}

// NoListener is an address that refuses every connection, since no server can have port 0.
const NoListener = "127.0.0.1:0"

// givenAddrs are those that FreeAddr gave in this process, each with a socket that tells other processes.
var givenAddrs sync.Map

// FreeAddr is a loopback address whose port was free a moment ago. It is below the range from which Linux
// takes the ports of outgoing connections, so that none of those, of any test that runs meanwhile, has it
// when the server binds it. No address is given twice, also not by tests of other packages that run at once.
func FreeAddr(t T) string {
	t.Helper()
	const first, ports, tries = 10000, 22000, 100
	// A process that another test starts inherits the probing listener, and holds the port until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	var err error
	for range tries {
		var l net.Listener
		addr := fmt.Sprintf("127.0.0.1:%d", first+rand.IntN(ports))
		mark, taken := net.Listen("unix", "@etcd-steward-lab-"+addr)
		if taken != nil {
			err = taken
			continue
		}
		givenAddrs.Store(addr, mark) // held until this process ends
		if l, err = net.Listen("tcp", addr); err == nil {
			defer func() { _ = l.Close() }()
			return l.Addr().String()
		}
	}
	t.Fatalf("find a free port: %v", err)
	return ""
}
