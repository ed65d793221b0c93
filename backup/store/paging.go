package store

import "context"

type expectedListedKey struct{}

// ExpectListed returns a context for a listing of which probably only n objects are read.
func ExpectListed(ctx context.Context, n int) context.Context {
	return context.WithValue(ctx, expectedListedKey{}, n)
}

// ExpectedListed returns the number that was passed to ExpectListed; 0 if there is none.
func ExpectedListed(ctx context.Context) int {
	n, _ := ctx.Value(expectedListedKey{}).(int)
	return n
}
