package plan_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// cutOff runs the first step of m1's plan with the board. It returns m1's runners with and without the board.
func cutOff(t *testing.T, pl *place, p *plan.Plan) (online, offline *plan.Runner) {
	t.Helper()
	online = pl.on(t, "m1")
	put := online.Actions["put"]
	put.Offline = func(context.Context, *plan.Task) error { return nil }
	online.Actions["put"] = put
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	online.Hook = func(point string) {
		if point == "after board done a" {
			cancel()
		}
	}
	if err := online.Run(ctx, p, "m1"); !errors.Is(err, context.Canceled) {
		t.Fatalf("the run was not interrupted: %v", err)
	}
	online.Hook = func(point string) {
		if strings.Contains(point, "do ") {
			t.Errorf("an action is repeated: %s", point)
		}
	}
	return online, &plan.Runner{Dir: online.Dir, Machine: online.Machine, Actions: online.Actions}
}

// TestOffline: what was done without the board is recorded there later, and neither repeated nor rolled back.
func TestOffline(t *testing.T) {
	t.Parallel()
	pl, ctx := filePlace(t), t.Context()
	p := pl.opened(t, "a m1", "b m1", "c m1 final", "d m1")
	online, offline := cutOff(t, pl, p)
	if kept, err := offline.Local().Kept(); err != nil || kept.ID != p.ID {
		t.Fatalf("the kept plan is %v, %v", kept, err)
	}
	if left, err := offline.Local().Run(ctx, p, "m1", nil); left != nil || err != nil {
		t.Fatal(left, err)
	}
	_, err := online.Rollback(ctx, p, "m1")
	for _, err := range []error{err, offline.Local().Rollback(ctx, p, "m1")} {
		if fail.ExitCode(err) != fail.Unsafe {
			t.Errorf("a rollback after a final step: got %v, want a refusal", err)
		}
	}
	if err := online.Run(ctx, p, "m1"); err != nil || pl.status(t, p.ID).Phase != plan.Done {
		t.Errorf("the plan is not done: %v", err)
	}
	pl.world.want(t, "a", "b", "c", "d")
}

// TestOfflineRollback: steps that the board does not know are undone, with it or without it.
func TestOfflineRollback(t *testing.T) {
	t.Parallel()
	for _, withBoard := range []bool{false, true} {
		pl, ctx := filePlace(t), t.Context()
		p := pl.opened(t, "a m1", "b m1", "c m1")
		online, offline := cutOff(t, pl, p)
		if _, err := offline.Local().Run(ctx, p, "m1", nil); err != nil {
			t.Fatal(err)
		}
		if withBoard {
			online.Hook = nil
		} else {
			if err := offline.Local().Rollback(ctx, p, "m1"); err != nil {
				t.Fatal(err)
			}
			pl.world.want(t)
			_, err := offline.Local().Run(ctx, p, "m1", nil)
			for _, err := range []error{err, online.Run(ctx, p, "m1")} {
				if fail.ExitCode(err) != fail.Unsafe {
					t.Errorf("a run after a rollback: got %v, want a refusal", err)
				}
			}
		}
		if st, err := online.Rollback(ctx, p, "m1"); err != nil || st.Phase != plan.RolledBack {
			t.Errorf("the plan is not rolled back: %v, %v", st, err)
		}
		pl.world.want(t)
	}
}

// TestOfflineAfterClose: a plan that was closed on this machine does not run again without the board.
func TestOfflineAfterClose(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p := pl.opened(t, "a m1", "b m1")
	_, offline := cutOff(t, pl, p)
	if err := pl.on(t, "m1").Close(t.Context(), p.ID, "not needed"); err != nil {
		t.Fatal(err)
	}
	if _, err := offline.Local().Run(t.Context(), p, "m1", nil); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("got %v, want a refusal", err)
	}
	pl.world.want(t, "a")
}

// TestKeptWithSkew: a plan from a machine whose clock is ahead must not hide the plans that follow it.
func TestKeptWithSkew(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	m1, first := pl.on(t, "m1"), pl.opened(t, "a m1", "b m2")
	second, err := plan.New(plan.Plan{
		Kind: first.Kind, Cluster: first.Cluster, Made: first.Made.Add(-time.Hour), Steps: first.Steps,
	})
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(m1.Close(t.Context(), first.ID, "wrong clock"), m1.Open(t.Context(), second))
	if err != nil {
		t.Fatal(err)
	}
	pl.share(t, second, "m2", "m4")
	pl.share(t, first, "m2", "m4") // neither the code of an old plan counts, nor a plan that is refused
	wantCode(t, m1.Open(t.Context(), sample(t, "c m1")), fail.Unsafe, "one plan at a time")
	for _, host := range []string{"m1", "m2", "m4"} {
		if kept, err := pl.on(t, host).Local().Kept(); err != nil || kept.ID != second.ID {
			t.Errorf("%s has kept %+v, %v; want %s", host, kept, err, second.ID)
		}
	}
}
