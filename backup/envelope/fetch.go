package envelope

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

const (
	partSize = 4 << 20 // of one ranged read
	inFlight = 4       // concurrent ranged reads
)

// fetcher reads a stored object in parallel ranges, as one stream. It holds at most inFlight parts.
type fetcher struct {
	ctx      context.Context // of the whole decoding
	group    *errgroup.Group
	key      string
	size     int64
	fetch    Fetch
	progress func(int64)
	sum      hash.Hash // of the stored bytes; nil if not requested

	ahead []*part // being fetched, in order
	next  int64   // offset of the next part to fetch
	cur   []byte  // the part that is being read
	rest  []byte  // of cur
	off   int64   // position of Read
	err   error   // sticky: io.EOF at the end
}

type part struct {
	off   int64
	buf   []byte
	err   error
	ready chan struct{}
}

// openObject reads an object with goroutines of g.
func openObject(ctx context.Context, g *errgroup.Group, o object.DataObject, fetch Fetch, whole bool,
	progress func(int64),
) *fetcher {
	s := &fetcher{ctx: ctx, group: g, key: o.Key, size: o.Size, fetch: fetch, progress: progress}
	if whole {
		s.sum = sha256.New()
	}
	return s
}

// fetchAhead fetches more parts. The first one uses the buffer of cur, which was read.
func (s *fetcher) fetchAhead() {
	for len(s.ahead) < inFlight && s.next < s.size {
		n := min(partSize, s.size-s.next)
		p := &part{off: s.next, buf: s.cur, ready: make(chan struct{})}
		s.cur = nil
		if int64(cap(p.buf)) <= n {
			p.buf = make([]byte, n+1) // see fetchPart
		}
		p.buf = p.buf[:n]
		s.next += n
		s.ahead = append(s.ahead, p)
		s.group.Go(func() error { // Read returns the error, in order
			p.err = s.fetchPart(p)
			close(p.ready)
			return nil
		})
	}
}

// fetchPart reads one part. Of the last one it requests one more byte, to detect an object that is too long.
func (s *fetcher) fetchPart(p *part) error {
	n := len(p.buf)
	buf := p.buf
	if p.off+int64(n) == s.size {
		buf = buf[:n+1]
	}
	body, err := s.fetch(s.ctx, p.off, int64(len(buf)))
	if errors.Is(err, store.Invalid) { // a range beyond the end
		return s.damaged(p.off, "it ends before that: its manifest says %d bytes", s.size)
	}
	if err != nil {
		return s.unavailable(p.off, err)
	}
	defer func() { _ = body.Close() }()
	got, err := readUpTo(body, buf)
	at := p.off + int64(got)
	switch {
	case errors.Is(err, store.Damaged):
		return s.damaged(at, "%w", err)
	case err != nil:
		return s.unavailable(at, err)
	case got < n:
		return s.damaged(at, "it ends there: its manifest says %d bytes", s.size)
	case got > n:
		return s.damaged(s.size, "it continues: its manifest says %d bytes", s.size)
	}
	return nil
}

// readUpTo fills buf or stops at a clean end. After io.ReadFull, an object that ends would look like an
// interrupted connection, for which a store's reader returns io.ErrUnexpectedEOF.
func readUpTo(r io.Reader, buf []byte) (n int, err error) {
	for n < len(buf) {
		k, err := r.Read(buf[n:])
		n += k
		if err == io.EOF { //nolint:errorlint // io.Reader's contract is this value
			return n, nil
		}
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (s *fetcher) unavailable(off int64, err error) error {
	return fmt.Errorf("read object %s at byte %d: %w", s.key, off, err)
}

func (s *fetcher) damaged(off int64, format string, args ...any) error {
	return fmt.Errorf("object %s at byte %d: %w: %w", s.key, off, ErrDamaged, fmt.Errorf(format, args...))
}

// Read implements io.Reader. It is for one goroutine.
func (s *fetcher) Read(p []byte) (int, error) {
	if s.err == nil && len(s.rest) == 0 {
		s.err = s.advance()
	}
	if s.err != nil {
		return 0, s.err
	}
	n := copy(p, s.rest)
	if s.sum != nil {
		s.sum.Write(s.rest[:n])
	}
	s.rest = s.rest[n:]
	s.off += int64(n)
	return n, nil
}

// advance waits for the next part.
func (s *fetcher) advance() error {
	if s.off == s.size {
		return io.EOF
	}
	s.fetchAhead()
	p := s.ahead[0]
	s.ahead = s.ahead[1:]
	<-p.ready
	if p.err != nil {
		return p.err
	}
	s.cur, s.rest = p.buf, p.buf
	if s.progress != nil {
		s.progress(s.off)
	}
	return nil
}

// finish reads the rest, if there is any, and compares the hash.
func (s *fetcher) finish(want object.SHA256) error {
	if _, err := io.Copy(io.Discard, s); err != nil {
		return err
	}
	if s.sum != nil {
		if got := object.SHA256(s.sum.Sum(nil)); got != want {
			return s.damaged(0, "its SHA-256 is %s, its manifest says %s", got, want)
		}
	}
	if s.progress != nil {
		s.progress(s.size)
	}
	return nil
}

// failed returns why the object could not be read. Readers on top of this one may return another error.
func (s *fetcher) failed() error {
	if s.err == nil || s.err == io.EOF { //nolint:errorlint // set by advance
		return nil
	}
	return s.err
}
