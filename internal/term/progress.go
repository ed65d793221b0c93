package term

import "context"

// A Progress shows the current step of some work. It must be safe for concurrent use.
type Progress interface {
	// Step counts things. A total of 0 is unknown.
	Step(name string, done, total int)
}

type progressKey struct{}

// WithProgress returns a context whose work reports to a display.
func WithProgress(ctx context.Context, d Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, d)
}

// ProgressOf returns the display of a context, or one that shows nothing.
func ProgressOf(ctx context.Context) Progress {
	if d, found := ctx.Value(progressKey{}).(Progress); found {
		return d
	}
	return noProgress{}
}

type noProgress struct{}

func (noProgress) Step(string, int, int) {}
