package backup

import (
	"context"
	"time"
)

// cleanupTime bounds the cleanup after the caller's context has ended.
const cleanupTime = 30 * time.Second

// detached returns a context for cleaning up, which outlives ctx for a bounded time.
func detached(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
}
