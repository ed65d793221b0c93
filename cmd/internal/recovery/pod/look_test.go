package pod

import (
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowDNSIsNoSilence: only the time after a lookup counts, and DNS that never answers ends too.
func TestSlowDNSIsNoSilence(t *testing.T) {
	for lookup, want := range map[time.Duration]time.Duration{
		0: askLimit, 8 * time.Second: 8*time.Second + askLimit, time.Hour: resolveLimit + askLimit,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := new(patience).within(t.Context(), askLimit)
			defer cancel()
			trace := httptrace.ContextClientTrace(ctx)
			trace.DNSStart(httptrace.DNSStartInfo{})
			select {
			case <-time.After(lookup):
				trace.DNSDone(httptrace.DNSDoneInfo{})
			case <-ctx.Done():
			}
			<-ctx.Done()
			if got := time.Since(began); got != want {
				t.Errorf("with a lookup of %v it waits %v, want %v", lookup, got, want)
			}
		})
	}
}
