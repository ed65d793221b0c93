package wait

import (
	"cmp"
	"context"
	"math"
	"time"
)

const (
	// Forever is the limit of a wait that only its context ends.
	Forever time.Duration = math.MaxInt64
	// ReportEvery is how often people are reminded of why a wait continues.
	ReportEvery = 10 * time.Second
)

// Sleep waits for d.
func Sleep(ctx context.Context, d time.Duration) error { return SleepOrWake(ctx, d, nil) }

// SleepOrWake waits for d, or until wake receives or is closed.
func SleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-wake:
	case <-time.After(d):
	}
	return nil
}

// Until calls met until it returns true or an error, or until limit has passed, and returns its last result.
// It calls met at least once, and sleeps for every between two calls.
func Until(ctx context.Context, every, limit time.Duration, met func() (bool, error)) (bool, error) {
	for began := time.Now(); ; {
		if ok, err := met(); ok || err != nil || time.Since(began) >= limit {
			return ok, err
		}
		if err := Sleep(ctx, every); err != nil {
			return false, err
		}
	}
}

// A Retry is a wait whose failed attempts have a reason that people want to know.
type Retry struct {
	Every, Limit time.Duration // as for [Until]
	// Report, if set, receives the latest reason after FirstReport, and then at intervals of [ReportEvery].
	Report      func(why error)
	FirstReport time.Duration // 0 means ReportEvery
	// GiveUp, if set, turns the last reason into the result when Limit has passed.
	GiveUp func(why error) error
}

// Do calls try until it returns no error, or an error that is final.
func (r Retry) Do(ctx context.Context, try func() (final bool, err error)) error {
	var why error
	began, due := time.Now(), cmp.Or(r.FirstReport, ReportEvery)
	done, err := Until(ctx, r.Every, r.Limit, func() (final bool, _ error) {
		if final, why = try(); final || why == nil {
			return true, why
		}
		waited := time.Since(began)
		if r.Report != nil && ctx.Err() == nil && waited >= due && waited < r.Limit {
			r.Report(why)
			due = time.Since(began) + ReportEvery
		}
		return false, context.Cause(ctx)
	})
	switch {
	case done || err != nil:
		return err
	case r.GiveUp != nil:
		return r.GiveUp(why)
	}
	return why
}
