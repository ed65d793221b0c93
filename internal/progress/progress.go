// Package progress lets long work report to the command that has started the work, through its context. The
// functions in between have no parameter for that.
package progress

import "context"

// A Display shows the current step of some work. It must be safe for concurrent use.
type Display interface {
	// Step counts things. A total of 0 is unknown.
	Step(name string, done, total int)
}

type contextKey struct{}

// With returns a context whose work reports to a display.
func With(ctx context.Context, d Display) context.Context {
	return context.WithValue(ctx, contextKey{}, d)
}

// Of returns the display of a context, or one that shows nothing.
func Of(ctx context.Context) Display {
	if d, found := ctx.Value(contextKey{}).(Display); found {
		return d
	}
	return hidden{}
}

type hidden struct{}

func (hidden) Step(string, int, int) {}
