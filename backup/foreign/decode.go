package foreign

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"

	"filippo.io/age"
	"filippo.io/age/armor"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"

	"etcd-steward/internal/fail"
)

// decode removes one layer of compression or encryption. After Close, nothing reads r any more.
func (s *search) decode(ctx context.Context, f format, r *bufio.Reader) (io.ReadCloser, error) {
	switch f {
	case formatGzip:
		z, err := gzip.NewReader(r)
		return &gzipReader{z: z, from: r}, err
	case formatZlib:
		return zlib.NewReader(r)
	case formatZstd:
		z, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	case formatXz:
		return decodeXz(ctx, r)
	case formatBzip2:
		if out := startFilter(ctx, r, "bzip2", "-dc"); out != nil {
			return out, nil
		}
		return io.NopCloser(bzip2.NewReader(r)), nil
	case formatArmor:
		return io.NopCloser(armor.NewReader(r)), nil
	}
	ids, err := s.identities()
	if err != nil {
		return nil, err
	}
	plain, err := age.Decrypt(r, ids...)
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		err = fail.Hint(err, "pass the identity of one of the recipients with --identity")
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt: %w", err)
	}
	return io.NopCloser(plain), nil
}

// A gzipReader ignores padding and text after the last member, as the gzip program does.
type gzipReader struct {
	z    *gzip.Reader
	from *bufio.Reader
}

func (g *gzipReader) Read(p []byte) (int, error) {
	g.z.Multistream(false)
	n, err := g.z.Read(p)
	if errors.Is(err, io.EOF) {
		if next, _ := g.from.Peek(3); detectMagic(next) == formatGzip {
			err = g.z.Reset(g.from)
		}
	}
	return n, err
}

func (g *gzipReader) Close() error { return g.z.Close() }

// errWindow is returned for intact content whose decompression needs too much memory.
var errWindow = beyondLimit("the compression needs a window beyond the limit of %d MiB", maxWindow>>20)

// A filter is the output of a program. Those for xz and bzip2 are much faster than Go's libraries.
type filter struct {
	*io.PipeReader
	done chan struct{}
}

// startFilter returns nil if the program is not installed.
func startFilter(ctx context.Context, in io.Reader, program string, args ...string) *filter {
	var complaint bytes.Buffer
	r, w := io.Pipe()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = in, w, &complaint, []string{}
	// BusyBox has applets of these names, with fewer options.
	if exec.CommandContext(ctx, program, append(args, "--help")...).Run() != nil || cmd.Start() != nil {
		return nil
	}
	f := &filter{r, make(chan struct{})}
	go func() {
		defer close(f.done)
		err := cmd.Wait()
		if line, _, _ := bytes.Cut(bytes.TrimSpace(complaint.Bytes()), []byte("\n")); err != nil && len(line) > 0 {
			err = errors.New(string(line))
		}
		w.CloseWithError(err)
	}()
	return f
}

func (f *filter) Close() error {
	err := f.PipeReader.Close()
	<-f.done
	return err
}
