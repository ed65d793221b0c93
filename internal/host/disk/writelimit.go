package disk

import (
	"context"
	"io"
	"os"

	"golang.org/x/time/rate"

	"etcd-steward/internal/platform"
)

// WriteLimitStep is how many bytes a writer waits for at once, so that concurrent writers take turns.
const WriteLimitStep = 64 << 10

// A WriteLimit is a rate that all its writers share. A nil WriteLimit is unlimited.
type WriteLimit struct{ limiter *rate.Limiter }

// NewWriteLimit returns a WriteLimit; nil for 0.
func NewWriteLimit(bytesPerSecond int64) *WriteLimit {
	if bytesPerSecond <= 0 {
		return nil
	}
	// The burst makes up for sleeps that last longer than requested.
	burst := int(max(WriteLimitStep, bytesPerSecond/20))
	return &WriteLimit{rate.NewLimiter(rate.Limit(bytesPerSecond), burst)}
}

type limitKey struct{}

// WithWriteLimit returns a context whose writes count against l.
func WithWriteLimit(ctx context.Context, l *WriteLimit) context.Context {
	return context.WithValue(ctx, limitKey{}, l)
}

func limitOf(ctx context.Context) *WriteLimit {
	l, _ := ctx.Value(limitKey{}).(*WriteLimit)
	return l
}

// HasWriteLimit reports whether ctx has a limit.
func HasWriteLimit(ctx context.Context) bool { return limitOf(ctx) != nil }

// Wrote accounts for n bytes that were just written to f. It returns when the limit of ctx allows more, or
// when ctx ends. Without a limit it does nothing.
func Wrote(ctx context.Context, f *os.File, n int64) {
	l := limitOf(ctx)
	if l == nil || ctx.Err() != nil {
		return
	}
	// Otherwise the kernel collects dirty pages for 30 s, and writes them at the disk's full speed. This only
	// starts the writeback: the file's own sync reports errors.
	platform.WriteBack(f, 0, 0)
	for ; n > 0; n -= WriteLimitStep {
		if l.limiter.WaitN(ctx, int(min(n, WriteLimitStep))) != nil {
			return
		}
	}
}

// WroteTo is Wrote for a file that a library keeps open.
func WroteTo(ctx context.Context, path string, n int64) {
	if !HasWriteLimit(ctx) {
		return
	}
	if f, err := os.Open(path); err == nil {
		Wrote(ctx, f, n)
		_ = f.Close()
	}
}

// LimitedWriter returns a writer to f that keeps the limit of ctx.
func LimitedWriter(ctx context.Context, f *os.File) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		n, err := f.Write(p)
		Wrote(ctx, f, int64(n))
		return n, err
	})
}

type writerFunc func([]byte) (int, error)

// Write implements io.Writer.
func (w writerFunc) Write(p []byte) (int, error) { return w(p) }
