package wait

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// Each case makes one attempt per second of a fake clock. The context ends after 30.5 s.
func TestRetry(t *testing.T) {
	for name, c := range map[string]struct {
		limit           time.Duration
		succeeds, final int // the attempt that does
		want            string
	}{
		"success":       {limit: Forever, succeeds: 4, want: "4 attempts, reported [try 3]: <nil>"},
		"final":         {limit: Forever, final: 2, want: "2 attempts, reported []: try 2"},
		"no patience":   {want: "1 attempts, reported []: gave up: try 1"},
		"limit":         {limit: 12 * time.Second, want: "13 attempts, reported [try 3]: gave up: try 13"},
		"context ended": {limit: Forever, want: "31 attempts, reported [try 3 try 13 try 23]: lock lost"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeoutCause(t.Context(), 30500*time.Millisecond, errors.New("lock lost"))
			defer cancel()
			var reported []error
			n := 0
			err := Retry{
				Every: time.Second, Limit: c.limit, FirstReport: 2 * time.Second,
				Report: func(why error) { reported = append(reported, why) },
				GiveUp: func(why error) error { return fmt.Errorf("gave up: %w", why) },
			}.Do(ctx, func() (bool, error) {
				if n++; n == c.succeeds {
					return false, nil
				}
				return n == c.final, fmt.Errorf("try %d", n)
			})
			if got := fmt.Sprintf("%d attempts, reported %v: %v", n, reported, err); got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestWake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wake, began := make(chan struct{}), time.Now()
		time.AfterFunc(time.Second, func() { close(wake) })
		if err := SleepOrWake(t.Context(), time.Hour, wake); err != nil || time.Since(began) != time.Second {
			t.Errorf("woke after %v: %v", time.Since(began), err)
		}
	})
}
