package daemon

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/plan"
)

// TestPlanOfTheFuture: the date of a plan is not authenticated, and must not speed up the reading.
func TestPlanOfTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, s := time.Now(), newPageState()
		s.plan = &page.Plan{Changed: began.Add(24 * time.Hour)}
		if waited := (<-s.planDue()).Sub(began); waited != pageRest {
			t.Errorf("read again after %v, want %v", waited, pageRest)
		}
	})
}

// TestPageFollowsPlan: a plan ends while nobody views the page, and before the next listing. The first
// request afterwards must not show the plan as open.
func TestPageFollowsPlan(t *testing.T) {
	for _, stoodStill := range []time.Duration{10 * time.Second, 3 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			st, log := newStore(t), slog.New(slog.DiscardHandler)
			r := forge.Must(repo.Open(t.Context(), st, "main"))
			c := &cluster{log: log, repo: repository{r, log}, state: newState().cluster("main")}
			c.wake = make(chan struct{}, 1)
			runner := &plan.Runner{
				Board: r.Plans(plan.DocumentKind), Machine: plan.Machine{ID: "1", Host: "m1"}, Dir: t.TempDir(),
				Lock: planstore.NewLock(st, "m1", time.Minute),
			}
			p := forge.Must(plan.New(plan.Plan{
				Kind: "test", Title: "a test", Cluster: "cdf818194e3a8c32", Made: time.Now(), MadeBy: "m1",
				Steps: []plan.Step{{Name: "a", Party: "m1", Action: "a", Text: "do it", State: "it is done"}},
			}))
			if err := runner.Open(t.Context(), p); err != nil {
				t.Fatal(err)
			}
			reader := newPageReader(c, nil)
			reader.noteListing(t.Context(), r)
			go reader.run(t.Context())
			time.Sleep(stoodStill)
			if c.state.shown.openPlan() == nil {
				t.Fatal("the open plan is not shown")
			}
			if err := runner.Close(t.Context(), p.ID, "a test"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(min(stoodStill, 70*time.Second))
			if shown := c.state.shown.openPlan(); shown != nil {
				t.Errorf("after %v: the plan is still shown as %s", stoodStill, shown.Phase)
			}
			if len(c.wake) == 0 {
				t.Error("the daemon does not look at the cluster that the plan has changed")
			}
		})
	}
}
