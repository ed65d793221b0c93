package members

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

func TestDraftWhenCalm(t *testing.T) {
	errElection, errName := errors.New("a recent election"), errors.New("a wrong name")
	for name, c := range map[string]struct {
		dryRun, flaps bool
		other, want   error
		waits         time.Duration
	}{
		"one election":    {waits: 40 * time.Second},
		"dry run":         {dryRun: true},
		"another refusal": {other: errName, want: errName},
		"ever new ones":   {flaps: true, want: errElection, waits: 2 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			call := &session.Session{
				Env: session.Env{Stderr: io.Discard}, Flags: &session.Flags{DryRun: c.dryRun},
			}
			_, err := draftWhenCalm(t.Context(), call, func() (from membership.Origin, _ error) {
				if from.LedSince = 20 * time.Second; !c.flaps {
					from.LedSince += time.Since(began)
				}
				return from, nil
			}, func(from membership.Origin) (plan.Plan, error) {
				if from.LedSince > 0 && from.LedSince < time.Minute {
					return plan.Plan{}, errElection
				}
				return plan.Plan{}, c.other
			})
			if waited := time.Since(began); !errors.Is(err, c.want) || waited != c.waits {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, waited, c.want, c.waits)
			}
		})
	}
}
