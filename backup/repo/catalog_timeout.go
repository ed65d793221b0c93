package repo

import (
	"context"
	"errors"
	"time"
)

// timeoutsMax bounds a listing that never ends, in multiples of its timeout.
const timeoutsMax = 20

// WithListTimeout is context.WithTimeout, except that the timeout starts again whenever a catalog has listed
// 1,000 more objects, or a fold. So a long change log is not taken for a store that does not answer. The
// context ends after 20 times the timeout at the latest.
func WithListTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	bounded, release := context.WithTimeout(parent, timeoutsMax*timeout)
	inner, expire := context.WithCancelCause(bounded)
	timer := time.AfterFunc(timeout, func() { expire(context.DeadlineExceeded) })
	ctx := &listContext{
		Context: context.WithValue(inner, extendKey{}, func() { timer.Reset(timeout) }),
		done:    make(chan struct{}),
	}
	context.AfterFunc(inner, func() { close(ctx.done) })
	return ctx, func() { timer.Stop(); release() }
}

type extendKey struct{}

// extendTimeout starts the timeout of WithListTimeout again, if ctx has one.
func extendTimeout(ctx context.Context) {
	if extend, ok := ctx.Value(extendKey{}).(func()); ok {
		extend()
	}
}

// A listContext reports its timeout as DeadlineExceeded, not as Canceled. Derived contexts ask it for that
// error only because it has a channel of its own.
type listContext struct {
	context.Context //nolint:containedctx // it is a context
	done            chan struct{}
}

// Done implements context.Context.
func (c *listContext) Done() <-chan struct{} { return c.done }

// Err implements context.Context.
func (c *listContext) Err() error {
	err := c.Context.Err()
	if err == nil {
		return nil
	}
	if <-c.done; errors.Is(context.Cause(c.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}
