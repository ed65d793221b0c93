package recorder

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/platform"
)

const (
	// batchDelay is how much later a connection of DialBatching delivers a message at most.
	batchDelay = 10 * time.Millisecond
	// batchLowWater end that wait. They fit into the default receive buffer, which the kernel would resize.
	batchLowWater = 48 << 10
	// batchAfter is how many reads follow a write or a pause unbatched: an answer should not wait.
	batchAfter = 4
	// ackTimeout ends a connection whose peer acknowledges nothing. gRPC sets it only on a bare net.TCPConn.
	ackTimeout = 5 * time.Second
)

// DialBatching is a dialer for gRPC whose TCP connections read a dense stream of small messages in batches.
//
// etcd sends each revision as a message of its own. At 5,000 a second, waking up less often saves a fifth of
// the recorder's CPU time. A message that follows a pause of 10 ms is delivered at once.
func DialBatching(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	socket, err := conn.(*net.TCPConn).SyscallConn()
	if err == nil {
		err = platform.SetAckTimeout(socket, ackTimeout)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &batchingConn{Conn: conn, socket: socket, delay: batchDelay}, nil
}

// batchingConn raises the socket's low-water mark (SO_RCVLOWAT in socket(7)) while it batches. Sleeping
// between reads would not do: Go's poller would still wake up for each packet.
type batchingConn struct {
	net.Conn
	socket syscall.RawConn
	delay  time.Duration

	mu       sync.Mutex
	reads    int       // since the last write or pause
	raised   bool      // the low-water mark
	deadline time.Time // the caller's, for reads
}

// Read implements net.Conn.
func (c *batchingConn) Read(p []byte) (int, error) {
	if err := c.prepareRead(true); err != nil {
		return 0, err
	}
	if n, err := c.Conn.Read(p); !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	if err := c.prepareRead(false); err != nil {
		return 0, err
	}
	began := time.Now()
	n, err := c.Conn.Read(p)
	if err == nil && time.Since(began) > c.delay { // in a sparse stream, the deadline is one more wake-up
		err = c.endBatching()
	}
	return n, err
}

// prepareRead sets the mark and the deadline for the first or the second attempt of a Read.
func (c *batchingConn) prepareRead(first bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reads++
	batch, deadline := first && c.reads > batchAfter && c.deadline.IsZero(), c.deadline
	if batch {
		deadline = time.Now().Add(c.delay)
	}
	return errors.Join(c.setMark(batch), c.Conn.SetReadDeadline(deadline))
}

// Write implements net.Conn.
func (c *batchingConn) Write(p []byte) (int, error) {
	if err := c.endBatching(); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func (c *batchingConn) endBatching() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reads = 0
	return c.setMark(false)
}

// SetReadDeadline implements net.Conn. Nothing is batched while there is a deadline.
func (c *batchingConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	return errors.Join(c.setMark(false), c.Conn.SetReadDeadline(t))
}

// SetDeadline implements net.Conn.
func (c *batchingConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// setMark raises or lowers the low-water mark. The caller holds mu.
func (c *batchingConn) setMark(raised bool) error {
	if raised == c.raised {
		return nil
	}
	mark := 1
	if c.raised = raised; raised {
		mark = batchLowWater
	}
	return setSocketOption(c.socket, unix.SOL_SOCKET, unix.SO_RCVLOWAT, mark)
}

// setSocketOption fails only for a closed socket. The connection also works if the kernel refuses an option.
func setSocketOption(socket syscall.RawConn, level, name, value int) error {
	return socket.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), level, name, value) })
}
