package plan_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// barrier opens a plan in which m1 waits for m2 and m3, of which one may be late.
func (pl *place) barrier(t *testing.T) *plan.Plan {
	t.Helper()
	draft := *sample(t, "a2 m2", "a3 m3", "b1 m1 after a2,a3", "c3 m3 after b1")
	draft.MayBeLate, draft.MaxLate = []string{"m2", "m3"}, 1
	p, err := plan.New(draft)
	if err == nil {
		err = pl.on(t, "m1").Open(t.Context(), p)
	}
	if err != nil {
		t.Fatal(err)
	}
	pl.share(t, p, "m2", "m3")
	return p
}

// TestLateParty: a plan is done without a party whose step has failed, and that party does its part later.
func TestLateParty(t *testing.T) {
	t.Parallel()
	pl, ctx := filePlace(t), t.Context()
	p := pl.barrier(t)
	var done []string
	run := func(party string, result error) error {
		r := pl.on(t, party)
		r.Actions = plan.Actions{"put": {Do: func(_ context.Context, task *plan.Task) error {
			done = append(done, task.Step.Name+" without "+strings.Join(task.Late, ","))
			return result
		}}}
		return r.Run(ctx, p, party)
	}
	if run("m3", errors.New("broken")) == nil || run("m2", nil) != nil || run("m1", nil) == nil {
		t.Fatalf("m1 did not stop at the failure of m3: %q", done)
	}
	for _, late := range [][]string{{"m1"}, {"m9"}, {"m2", "m3"}} {
		if err := pl.on(t, "m2").ContinueWithout(ctx, p, late); fail.ExitCode(err) != fail.Unsafe {
			t.Errorf("without %q: got %v, want a refusal", late, err)
		}
	}
	err := pl.on(t, "m2").ContinueWithout(ctx, p, []string{"m3"})
	if err := errors.Join(err, run("m1", nil)); err != nil {
		t.Fatal(err)
	}
	if st := pl.status(t, p.ID); st.Phase != plan.Done || !slices.Equal(st.Behind(), []string{"m3"}) {
		t.Errorf("the plan is %s, and %q are behind", st.Phase, st.Behind())
	}
	if err := run("m3", nil); err != nil || len(pl.status(t, p.ID).Behind()) != 0 {
		t.Errorf("the late party has not finished: %v", err)
	}
	want := []string{"a3 without ", "a2 without ", "b1 without m3", "a3 without m3", "c3 without m3"}
	if !slices.Equal(done, want) {
		t.Errorf("got %q, want %q", done, want)
	}
}

// TestSecondsLeft: the estimate is that of the longest chain of steps.
func TestSecondsLeft(t *testing.T) {
	t.Parallel()
	p := sample(t, "a2 m2", "a3 m3", "b1 m1 after a2,a3")
	p.Steps[0].Seconds, p.Steps[1].Seconds, p.Steps[2].Seconds = 10, 30, 5
	type marks = map[string]*plan.StepState
	done, overdue := &plan.StepState{Mark: plan.DoneOK}, &plan.StepState{
		Mark: plan.Begun, Began: time.Now().Add(-time.Hour),
	}
	for want, st := range map[int]*plan.State{
		35: {Phase: plan.Open},
		15: {Phase: plan.Open, Late: []string{"m3"}},
		6:  {Phase: plan.Open, Steps: marks{"a2": done, "a3": overdue}},
		0:  {Phase: plan.RollingBack},
	} {
		if got := p.Status(st).SecondsLeft; got != want {
			t.Errorf("%+v: got %d, want %d", st, got, want)
		}
	}
}
