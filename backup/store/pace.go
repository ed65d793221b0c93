package store

import (
	"io"
	"net"
	"time"

	"golang.org/x/time/rate"
)

// RateLimits bound the traffic of one opened store, in bytes per second over all its requests; 0 is
// unlimited.
type RateLimits struct{ Upload, Download int64 }

// paceChunkMax is the most that passes at once. It is small so that a short request, such as the renewal of a
// lease, never waits long behind a large one, and so that a cancellation is noticed soon.
const paceChunkMax = 16 << 10

// A Pace delays bytes to a rate. A nil Pace delays nothing.
type Pace struct{ limiter *rate.Limiter }

// NewPace returns a Pace; nil for 0.
func NewPace(bytesPerSecond int64) *Pace {
	if bytesPerSecond <= 0 {
		return nil
	}
	// The burst makes up for sleeps that last longer than requested.
	return &Pace{rate.NewLimiter(rate.Limit(bytesPerSecond), int(max(paceChunkMax, bytesPerSecond/20)))}
}

// Chunk reads at most one chunk, and returns when the rate allows it.
func (p *Pace) Chunk(read func([]byte) (int, error), buf []byte) (int, error) {
	if p == nil {
		return read(buf)
	}
	n, err := read(buf[:min(len(buf), paceChunkMax)])
	p.waitFor(n)
	return n, err
}

func (p *Pace) waitFor(bytes int) { time.Sleep(p.limiter.ReserveN(time.Now(), bytes).Delay()) }

// Reader returns r at this pace.
func (p *Pace) Reader(r io.Reader) io.Reader { return pacedReader{r, p} }

type pacedReader struct {
	io.Reader
	pace *Pace
}

// Read implements io.Reader.
func (r pacedReader) Read(buf []byte) (int, error) { return r.pace.Chunk(r.Reader.Read, buf) }

// PaceConn returns c at the paces that all connections of a store share. It counts the bytes on the wire, so
// that a source that is read twice, for its hash, is not slowed twice.
func PaceConn(c net.Conn, up, down *Pace) net.Conn { return pacedConn{c, up, down} }

type pacedConn struct {
	net.Conn
	up, down *Pace
}

// Read implements net.Conn.
func (c pacedConn) Read(buf []byte) (int, error) { return c.down.Chunk(c.Conn.Read, buf) }

// Write implements net.Conn.
func (c pacedConn) Write(buf []byte) (written int, err error) {
	if c.up == nil {
		return c.Conn.Write(buf)
	}
	for n := 0; written < len(buf) && err == nil; written += n {
		chunk := buf[written:min(len(buf), written+paceChunkMax)]
		c.up.waitFor(len(chunk))
		n, err = c.Conn.Write(chunk)
	}
	return written, err
}
