package recorder

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
)

// A batchingPair is a connection that has just begun to batch, and its peer.
type batchingPair struct {
	*batchingConn
	t    *testing.T
	peer net.Conn
}

func newBatchingPair(t *testing.T, delay time.Duration) batchingPair {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := DialBatching(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	peer, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(); peer.Close() })
	p := batchingPair{conn.(*batchingConn), t, peer}
	p.delay = delay
	for range batchAfter {
		read := p.beginRead()
		p.send(1)
		p.wantRead(read, nil)
		p.awaitMark(1)
	}
	return p
}

func (p batchingPair) send(n int) {
	if _, err := p.peer.Write(make([]byte, n)); err != nil {
		p.t.Fatal(err)
	}
}

func (p batchingPair) beginRead() <-chan error {
	read := make(chan error, 1)
	go func() {
		_, err := p.Read(make([]byte, 1))
		read <- err
	}()
	return read
}

func (p batchingPair) wantRead(read <-chan error, want error) {
	p.t.Helper()
	select {
	case err := <-read:
		if !errors.Is(err, want) {
			p.t.Fatalf("read: got %v, want %v", err, want)
		}
	case <-time.After(time.Minute):
		p.t.Fatal("the read does not end")
	}
}

func (p batchingPair) awaitMark(want int) {
	p.t.Helper()
	lab.Eventually(p.t, time.Minute, "the socket has the low-water mark", func() (err error) {
		var got int
		_ = p.socket.Control(func(fd uintptr) {
			got, err = syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT)
		})
		if got != want {
			return errors.Join(errors.New("it has another"), err)
		}
		return nil
	})
}

// TestBatchEnds: these do not wait for the delay, which is an hour here.
func TestBatchEnds(t *testing.T) {
	for name, c := range map[string]struct {
		event func(batchingPair)
		want  error
	}{
		"a full batch": {func(p batchingPair) { p.send(batchLowWater) }, nil},
		"an answer":    {func(p batchingPair) { _, _ = p.Write([]byte{0}); p.send(1) }, nil},
		"the end":      {func(p batchingPair) { p.peer.Close() }, io.EOF},
		"closing":      {func(p batchingPair) { p.Close() }, net.ErrClosed},
		"a deadline":   {func(p batchingPair) { _ = p.SetDeadline(time.Now()) }, os.ErrDeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			p := newBatchingPair(t, time.Hour)
			read := p.beginRead()
			p.awaitMark(batchLowWater)
			c.event(p)
			p.wantRead(read, c.want)
		})
	}
}

// TestBatchDelayPasses: the delay is no error, and a single byte ends the read after it.
func TestBatchDelayPasses(t *testing.T) {
	p := newBatchingPair(t, -time.Second)
	read := p.beginRead()
	p.send(1)
	p.wantRead(read, nil)
	p.awaitMark(1)
}

// TestAckTimeout: gRPC does not set this option on a connection that is wrapped.
func TestAckTimeout(t *testing.T) {
	err := newBatchingPair(t, time.Hour).socket.Control(func(fd uintptr) {
		ms, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		if err != nil || ms != 5000 {
			t.Errorf("TCP_USER_TIMEOUT is %d ms (%v), want 5000", ms, err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
