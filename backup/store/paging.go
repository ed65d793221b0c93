package store

import "context"

type expectedCountKey struct{}

// ExpectListed returns a context for a listing of which probably only n objects are read.
func ExpectListed(ctx context.Context, n int) context.Context {
	return context.WithValue(ctx, expectedCountKey{}, n)
}

// expectedCount returns the number that was passed to ExpectListed; 0 if there is none.
func expectedCount(ctx context.Context) int {
	n, _ := ctx.Value(expectedCountKey{}).(int)
	return n
}
