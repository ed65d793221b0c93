package doctor

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const (
	healthy = `{"level":"info","ts":"2026-02-28T03:26:52Z","msg":"finished scheduled compaction"}` + "\n"
	broken  = `{"level":"fatal","ts":"2026-02-28T03:26:53Z","msg":"failed to open WAL"}` + "\n"
)

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	io.WriteString(w, text)
	w.Close()
	return b.String()
}

func zipped(text string) string {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	f, _ := w.Create("etcd.log")
	io.WriteString(f, text)
	w.Close()
	return b.String()
}

// TestNoFalseAllClear checks that input without findings is an error unless it was read and understood.
func TestNoFalseAllClear(t *testing.T) {
	cut := func(s string) string { return s[:len(s)-4] }
	for name, c := range map[string]struct {
		in    string
		found int
		err   string
	}{
		"healthy":               {healthy, 0, ""},
		"healthy gzip":          {gzipped(healthy), 0, ""},
		"zap's text":            {"2026-02-28T03:26:52.749Z\tinfo\tmvcc/index.go:214\tcompact tree index", 0, ""},
		"3.4 in the journal":    {"Feb 28 03:26:52 m1 etcd[77]: store.index: compact 9", 0, ""},
		"after a power failure": {healthy[:30] + "\x00\x00\x00" + healthy, 0, ""},
		"gzip":                  {gzipped(healthy) + gzipped(broken), 1, ""},
		"truncated gzip":        {cut(gzipped(healthy)), 0, "unexpected EOF"},
		"truncated, and fatal":  {cut(gzipped(broken)), 1, "unexpected EOF"},
		"gzip twice":            {gzipped(gzipped(strings.Repeat(broken, 9))), 0, "is not text"},
		"gzip after text":       {healthy + gzipped(strings.Repeat(broken, 9)), 0, "is not text"},
		"zip":                   {zipped(broken), 0, "is a zip archive"},
		"no line ends":          {strings.Repeat(strings.TrimSpace(healthy)+"\r", 9), 0, "one entry per line"},
		"empty":                 {"", 0, "standard input is empty"},
		"a quiet journal":       {"-- No entries --\n", 0, ""},
		"a quiet old journal":   {"-- Logs begin at Mon 2026-02-23 03:26:52 UTC. --\n-- No entries --\n", 0, ""},
		"a forbidden journal":   {"No journal files were opened.\n-- No entries --\n", 0, "no line in a log format"},
		"blank":                 {"\n\n", 0, "no line in a log format"},
		"a configuration":       {"name: etcd\nlog-level: info\n", 0, "no line in a log format"},
		"another service":       {"Feb 28 03:26:52 m1 sshd[7]: Server listening", 0, "no line in a log format"},
		"kubectl": {
			"E0228 03:26:52.000001    7 memcache.go:265] \"Unhandled Error\"\n" +
				"The connection to the server m1:6443 was refused\n", 0, "m1:6443 was refused",
		},
		"kubectl, halfway": {healthy + "error: unexpected EOF\n", 0, "another program's error"},
	} {
		log, err := ReadFile(t.Context(), "-", strings.NewReader(c.in))
		if len(log.Found) != c.found || (err == nil) != (c.err == "") ||
			err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: found %+v, %v; want %d, %q", name, log.Found, err, c.found, c.err)
		}
	}
}

// TestLimits checks that endless noise is refused, and that the limit applies to the unpacked text.
func TestLimits(t *testing.T) {
	if _, err := ReadFile(t.Context(), "-", rand.NewChaCha8([32]byte{})); err == nil ||
		!strings.Contains(err.Error(), "is not text") {
		t.Errorf("noise: got %v", err)
	}
	for _, size := range []int{1000, 1001} {
		err := copyText(io.Discard, "-", strings.NewReader(gzipped(strings.Repeat("x", size))), 1000)
		if (err != nil) != (size > 1000) {
			t.Errorf("%d bytes: got %v", size, err)
		}
	}
}

// TestSilentPipe checks that the context ends the wait for a pipe, and that earlier findings are kept.
func TestSilentPipe(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	in, out := io.Pipe()
	defer out.Close()
	go func() {
		io.WriteString(out, broken)
		io.WriteString(out, healthy) // returns once the first line was passed on
		cancel()
	}()
	if log, err := ReadFile(ctx, "-", in); !errors.Is(err, context.Canceled) || len(log.Found) != 1 {
		t.Errorf("found %+v, %v", log.Found, err)
	}
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadFile(ctx, fifo, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("a named pipe without a writer: got %v", err)
	}
}
