// Package paging lets the caller of a store's List say that it will stop early. A full page of segments has
// half a megabyte. The hint travels in the context, so it passes every wrapper, and it changes no result.
package paging

import "context"

type key struct{}

// Expect returns a context for a listing of which probably only n objects are read.
func Expect(ctx context.Context, n int) context.Context { return context.WithValue(ctx, key{}, n) }

// Expected returns the number that was passed to Expect; 0 if there is none.
func Expected(ctx context.Context) int {
	n, _ := ctx.Value(key{}).(int)
	return n
}
