package daemon

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/internal/page"
)

// TestPageRuns checks that the page learns how each attempt has ended, and that only the last ones are kept.
func TestPageRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, st := newState(), newStore(t)
		attempt := func(result error) {
			r := newRunner(t, st, "m1", job{run: func(context.Context) error {
				time.Sleep(2 * time.Second)
				return result
			}})
			r.state = s.cluster("main").job("work")
			_, _, _ = r.attempt(t.Context(), claim{tick: time.Now(), ttl: time.Minute})
		}
		var want []page.Run
		for _, test := range []struct {
			result  error
			outcome page.Outcome
			problem string
		}{
			{nil, page.RunSucceeded, ""},
			{errors.New("stream interrupted"), page.RunFailed, "stream interrupted"},
			{fmt.Errorf("%w: access denied", errNotAllowed), page.RunSkipped, "not allowed: access denied"},
			{errPaused, page.RunStopped, ""},
		} {
			attempt(test.result)
			want = append(want, page.Run{
				Job: "work", Ended: time.Now(), Seconds: 2, Outcome: test.outcome, Problem: test.problem,
			})
		}
		if diff := cmp.Diff(want, s.pageModel().Clusters[0].Runs); diff != "" {
			t.Error(diff)
		}
		for range 3 * page.MaxRuns {
			attempt(nil)
		}
		runs := s.pageModel().Clusters[0].Runs
		if len(runs) != page.MaxRuns || !runs[len(runs)-1].Ended.Equal(time.Now()) {
			t.Errorf("kept %+v", runs)
		}
	})
}
