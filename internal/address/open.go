package address

import (
	"context"
	"net"
	"net/url"
	"slices"
	"sync"
	"time"
)

// dialLimit bounds a connection attempt: a machine that is off does not answer at all.
const dialLimit = 2 * time.Second

// Listening returns the URLs at which something accepts connections, in their order. It sends nothing.
func Listening(ctx context.Context, urls []string) ([]string, error) {
	open := make([]string, len(urls))
	var wg sync.WaitGroup
	for i, raw := range urls {
		wg.Go(func() {
			if accepts(ctx, raw) {
				open[i] = raw
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(open, func(u string) bool { return u == "" }), context.Cause(ctx)
}

func accepts(ctx context.Context, raw string) bool {
	u, err := url.Parse(raw)
	if err != nil {
		return false
	}
	conn, err := (&net.Dialer{Timeout: dialLimit}).DialContext(ctx, "tcp", u.Host)
	return err == nil && conn.Close() == nil
}
