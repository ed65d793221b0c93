package setup

import (
	"context"
	"errors"
	"testing"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

func TestPlansHoldUpRenewal(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		name                      string
		joined, closed, storeDown bool
		age                       time.Duration // of the plan
		early, urgent             fail.Code
	}{
		{name: "plan of others", early: fail.Unsafe, urgent: fail.OK},
		{name: "own plan", joined: true, age: 30 * day, early: fail.Unsafe, urgent: fail.Unsafe},
		{name: "closed plan", joined: true, closed: true, early: fail.OK, urgent: fail.OK},
		{name: "no store", storeDown: true, early: fail.Failed, urgent: fail.OK},
		{name: "no store, recent plan", storeDown: true, joined: true, age: 6 * day, early: fail.Failed, urgent: fail.Unsafe},
		{name: "no store, old plan", storeDown: true, joined: true, age: 8 * day, early: fail.Failed, urgent: fail.OK},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, err := repo.Open(t.Context(), repotest.StoreOf(t), "main")
			if err != nil {
				t.Fatal(err)
			}
			s := Renewal{StateDir: t.TempDir(), Now: time.Now().Add(c.age), Say: t.Logf}
			makePlan(t, planstore.Open(r, s.StateDir, t.Logf), c.closed)
			if !c.joined {
				s.StateDir = t.TempDir()
			}
			s.Plans = func(context.Context) (*planstore.Store, error) {
				if c.storeDown {
					return nil, errors.New("unreachable")
				}
				return planstore.Open(r, s.StateDir, t.Logf), nil
			}
			for left, want := range map[time.Duration]fail.Code{14 * day: c.early, 13 * day: c.urgent} {
				if err := s.checkPlans(t.Context(), left); fail.ExitCode(err) != want {
					t.Errorf("%v before the expiry: %v, want exit code %d", left, err, want)
				}
			}
		})
	}
}

func makePlan(t *testing.T, all *planstore.Store, closed bool) {
	t.Helper()
	p, err := plan.New(plan.Plan{
		Kind: "test-renewal", Title: "wait", Cluster: "cdf818194e3a8c32", Made: time.Now(), MadeBy: "m1",
		Steps: []plan.Step{{Name: "a", Party: "m1", Action: "wait", Text: "wait", State: "done"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	r, err := all.Runner(t.Context(), p, nil)
	if err == nil {
		err = r.Open(t.Context(), p)
	}
	if err == nil && closed {
		err = all.Close(t.Context(), p.ID, "not needed")
	}
	if err != nil {
		t.Fatal(err)
	}
}
