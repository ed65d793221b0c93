package store

import (
	"io"
	"net"
	"time"

	"golang.org/x/time/rate"
)

// Limits bound the traffic of one opened store, in bytes per second over all its requests; 0 is unlimited.
type Limits struct{ Upload, Download int64 }

// paceChunk is the most that passes at once. It is small so that a short request, such as the renewal of a
// lease, never waits long behind a large one, and so that a cancellation is noticed soon.
const paceChunk = 16 << 10

// A pace delays bytes to a rate. A nil pace delays nothing.
type pace struct{ *rate.Limiter }

func newPace(bytesPerSecond int64) *pace {
	if bytesPerSecond <= 0 {
		return nil
	}
	// The burst makes up for sleeps that last longer than requested.
	return &pace{rate.NewLimiter(rate.Limit(bytesPerSecond), int(max(paceChunk, bytesPerSecond/20)))}
}

// read reads at most one chunk, and returns when the rate allows it.
func (p *pace) read(read func([]byte) (int, error), buf []byte) (int, error) {
	if p == nil {
		return read(buf)
	}
	n, err := read(buf[:min(len(buf), paceChunk)])
	p.waitFor(n)
	return n, err
}

func (p *pace) waitFor(bytes int) { time.Sleep(p.ReserveN(time.Now(), bytes).Delay()) }

// pacedReader is a reader at a pace.
type pacedReader struct {
	io.Reader
	pace *pace
}

// Read implements io.Reader.
func (r pacedReader) Read(buf []byte) (int, error) { return r.pace.read(r.Reader.Read, buf) }

// pacedConn is a connection at the paces that all connections of a store share. It counts the bytes on the
// wire, so that a source that is read twice, for its hash, is not slowed twice.
type pacedConn struct {
	net.Conn
	up, down *pace
}

// Read implements net.Conn.
func (c pacedConn) Read(buf []byte) (int, error) { return c.down.read(c.Conn.Read, buf) }

// Write implements net.Conn.
func (c pacedConn) Write(buf []byte) (written int, err error) {
	if c.up == nil {
		return c.Conn.Write(buf)
	}
	for n := 0; written < len(buf) && err == nil; written += n {
		chunk := buf[written:min(len(buf), written+paceChunk)]
		c.up.waitFor(len(chunk))
		n, err = c.Conn.Write(chunk)
	}
	return written, err
}
