package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// slow skips a test that starts servers if -short is set.
func slow(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts etcd")
	}
}

// filled starts a cluster of one member with a database of about n KiB.
func filled(t *testing.T, opts lab.EtcdOptions, n int) *lab.Cluster {
	t.Helper()
	opts.UnsafeNoFsync = true
	c := lab.StartEtcd(t, opts)
	c.Stop(0)
	lab.FillOffline(t, c.DataDir(0), lab.FillOptions{Keys: n, Seed: 1})
	c.Restart(t, 0)
	c.WaitHealthy(t)
	return c
}

// cluster returns how to reach the lab's cluster.
func cluster(t *testing.T, c *lab.Cluster) Cluster {
	t.Helper()
	return Cluster{Access: probe.Access{
		Endpoints: c.Endpoints(), TLS: c.TLSConfig(t), Timeout: 20 * time.Second,
	}}
}

// choose returns the chosen member, or fails the test.
func choose(t *testing.T, c Cluster) Member {
	t.Helper()
	v, err := c.Look(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	m, err := Choose(v, c.Local)
	if err != nil {
		t.Fatalf("choose: %v (%+v)", err, v.Answers)
	}
	return m
}

// content returns the spooled database with its trailer, as etcdutl expects it.
func content(t *testing.T, s *Spool) []byte {
	t.Helper()
	b := make([]byte, s.Size, s.Size+trailerSize)
	if _, err := s.raw.ReadAt(b, 0); err != nil {
		t.Fatal(err)
	}
	if n, err := s.raw.ReadAt(make([]byte, 1), s.Size); n != 0 || !errors.Is(err, io.EOF) {
		t.Errorf("the spooled file is longer than %d bytes", s.Size)
	}
	if sum := sha256.Sum256(b); object.SHA256(sum) != s.SHA256 {
		t.Errorf("the spooled file has hash %x, want %s", sum, s.SHA256)
	}
	return append(b, s.SHA256[:]...)
}

// checkSealed decodes the sealed object and compares it with the content.
func checkSealed(t *testing.T, s *Spool, id age.Identity, want []byte) {
	t.Helper()
	got := make(buffer, len(want))
	fetch := func(_ context.Context, off, n int64) (io.ReadCloser, error) {
		return io.NopCloser(io.NewSectionReader(s.Object(), off, n)), nil
	}
	opts := envelope.DecodeOptions{WholeObject: true}
	if id != nil {
		opts.Identities = []age.Identity{id}
	}
	if err := envelope.Decode(t.Context(), s.Sealed.Object("x"), int64(len(want)), fetch, got,
		opts); err != nil {
		t.Fatalf("decode the sealed object: %v", err)
	}
	if !bytes.Equal(got, want) {
		t.Error("the sealed object holds something else than the spool")
	}
}

// buffer is memory of a fixed size to write into.
type buffer []byte

func (b buffer) WriteAt(p []byte, at int64) (int, error) {
	if at+int64(len(p)) > int64(len(b)) {
		return 0, io.ErrShortWrite
	}
	return copy(b[at:], p), nil
}

// wantError checks an error's text, hint and exit code, and that it has neither a secret nor a second line.
func wantError(t *testing.T, err error, words string, hint string) {
	t.Helper()
	switch {
	case err == nil:
		t.Fatalf("no error, want %q", words)
	case !strings.Contains(err.Error(), words):
		t.Errorf("got %q, want an error with %q", err, words)
	case strings.Contains(err.Error(), "\n") || strings.Contains(err.Error(), "rpc error"):
		t.Errorf("got %q, want one sentence for people", err)
	case !strings.Contains(fail.AdviceOf(err).String(), hint) || fail.AdviceOf(err).IsZero():
		t.Errorf("%q has the hint %q, want one with %q", err, fail.AdviceOf(err).String(), hint)
	}
}

// nothingLeft checks that a failed stream left neither files, nor open descriptors in the directory, nor
// goroutines. Do not use it in parallel tests.
func nothingLeft(t *testing.T, dir string) {
	t.Helper()
	noFiles(t, dir)
	lab.Eventually(t, 5*time.Second, "all goroutines end", func() error {
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		for _, ours := range []string{"snapshot.startSinks", "snapshot.(*watchdog)", "envelope.(*Writer)"} {
			if bytes.Contains(stacks, []byte(ours)) {
				return errors.New(ours + " still runs")
			}
		}
		return nil
	})
}

// noFiles checks that no file of a spool is left in the directory, with or without a name.
func noFiles(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the spool directory holds %v (%v)", left, err)
	}
	fds, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil && strings.HasPrefix(to, dir+"/") {
			t.Errorf("%s is still open", to)
		}
	}
}

// proxy forwards connections to addr, and calls hook once after so many bytes were returned. Nothing is
// forwarded while it runs.
type proxy struct {
	url string
	mu  sync.Mutex
	n   int64
}

func startProxy(t *testing.T, endpoint string, after int64, hook func()) *proxy {
	t.Helper()
	scheme, addr, _ := strings.Cut(endpoint, "://")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{url: scheme + "://" + l.Addr().String()}
	var joined sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		joined.Wait()
	})
	joined.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", addr)
			if err != nil {
				in.Close()
				continue
			}
			joined.Go(func() {
				defer in.Close()
				defer out.Close()
				_, _ = io.Copy(out, in)
			})
			joined.Go(func() {
				defer in.Close()
				defer out.Close()
				p.back(in, out, after, hook)
			})
		}
	})
	return p
}

func (p *proxy) back(dst io.Writer, src io.Reader, after int64, hook func()) {
	buf := make([]byte, 32<<10)
	for {
		n, err := src.Read(buf)
		p.mu.Lock()
		if p.n < after && p.n+int64(n) >= after {
			hook()
		}
		p.n += int64(n)
		p.mu.Unlock()
		if _, werr := dst.Write(buf[:n]); err != nil || werr != nil {
			return
		}
	}
}

// through is the cluster as seen through a proxy.
func through(t *testing.T, c *lab.Cluster, p *proxy) Cluster {
	t.Helper()
	return Cluster{Local: true, Access: probe.Access{
		Endpoints: []string{p.url}, TLS: c.TLSConfig(t), Timeout: 20 * time.Second,
	}}
}
