// Package disklimit bounds the rate at which work writes to the local disk.
//
// A limit travels in a context, so it reaches every writer below a job and no other. The kernel's own limit
// (io.max) cannot tell a job from the recorder of the same process, nor be lifted by that process.
package disklimit

import (
	"context"
	"io"
	"os"

	"golang.org/x/time/rate"

	"etcd-steward/internal/platform"
)

// Step is how many bytes a writer waits for at once, so that concurrent writers take turns.
const Step = 64 << 10

// A Limit is a rate that all its writers share. A nil Limit is unlimited.
type Limit struct{ limiter *rate.Limiter }

// New returns a Limit; nil for 0.
func New(bytesPerSecond int64) *Limit {
	if bytesPerSecond <= 0 {
		return nil
	}
	// The burst makes up for sleeps that last longer than requested.
	return &Limit{rate.NewLimiter(rate.Limit(bytesPerSecond), int(max(Step, bytesPerSecond/20)))}
}

type key struct{}

// With returns a context whose writes count against l.
func With(ctx context.Context, l *Limit) context.Context { return context.WithValue(ctx, key{}, l) }

func limitOf(ctx context.Context) *Limit {
	l, _ := ctx.Value(key{}).(*Limit)
	return l
}

// Applies reports whether ctx has a limit.
func Applies(ctx context.Context) bool { return limitOf(ctx) != nil }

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
	for ; n > 0; n -= Step {
		if l.limiter.WaitN(ctx, int(min(n, Step))) != nil {
			return
		}
	}
}

// WroteTo is Wrote for a file that a library keeps open.
func WroteTo(ctx context.Context, path string, n int64) {
	if !Applies(ctx) {
		return
	}
	if f, err := os.Open(path); err == nil {
		Wrote(ctx, f, n)
		_ = f.Close()
	}
}

// Writer returns a writer to f that keeps the limit of ctx.
func Writer(ctx context.Context, f *os.File) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		n, err := f.Write(p)
		Wrote(ctx, f, int64(n))
		return n, err
	})
}

type writerFunc func([]byte) (int, error)

// Write implements io.Writer.
func (w writerFunc) Write(p []byte) (int, error) { return w(p) }
