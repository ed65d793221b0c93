package plan_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// failedTogether runs all parties of a plan on m1, where step a2 fails. The runner works afterwards.
func failedTogether(t *testing.T) (*place, *plan.Plan, *plan.Runner) {
	t.Helper()
	pl := filePlace(t)
	p, r := pl.opened(t, three...), pl.on(t, "m1")
	r.Say = func(line string) {
		if strings.Contains(line, "waiting") {
			t.Errorf("the machine waits for itself aloud: %s", line)
		}
	}
	good := r.Actions
	r.Actions = plan.Actions{"put": {Do: func(ctx context.Context, task *plan.Task) error {
		if task.Step.Name == "a2" {
			return errors.New("disk full")
		}
		return good["put"].Do(ctx, task)
	}}}
	wantCode(t, r.RunTogether(bounded(t), p, "m2", "m3", "m1"), fail.Failed, `step "a2"`, "disk full")
	r.Actions = good
	return pl, p, r
}

func TestTogetherResumes(t *testing.T) {
	t.Parallel()
	pl, p, r := failedTogether(t)
	if err := r.RunTogether(bounded(t), p, "m2", "m3", "m1"); err != nil {
		t.Fatal(err)
	}
	pl.world.want(t, "a1", "a2", "b1", "b2", "c1")
}

func TestTogetherRollsBack(t *testing.T) {
	t.Parallel()
	pl, p, r := failedTogether(t)
	if st, err := r.RollbackTogether(bounded(t), p, "m1", "m2", "m3"); err != nil ||
		st.Phase != plan.RolledBack {
		t.Fatalf("got %+v, %v, want it rolled back", st, err)
	}
	pl.world.want(t)
}

// A machine that waits says that the other one's command has ended, and how it resumes there.
func TestWaitForEndedCommand(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p := pl.opened(t, "a m2", "b m1 after a", "c m2 after b")
	runUntilWaiting := func(party string) error {
		ctx, cancel := context.WithCancel(bounded(t))
		defer cancel()
		r := pl.on(t, party)
		r.Invitation = func(_ *plan.Plan, party string) string { return "join as " + party }
		r.Say = func(line string) {
			if strings.Contains(line, "waiting") {
				cancel()
			}
		}
		return r.Run(ctx, p, party)
	}
	for _, c := range [][2]string{
		{"m1", "not started yet: join as m2"}, {"m2", "its command has ended; resume there: join as m1"},
	} {
		if err := runUntilWaiting(c[0]); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: got %v, want %q", c[0], err, c[1])
		}
	}
}

// heedless ignores versions, as a store without conditional writes does. Its writes take a while.
type heedless struct {
	plan.Board
	writing *sync.Mutex
}

func (b heedless) Swap(ctx context.Context, name, _ string, doc []byte) (bool, error) {
	time.Sleep(20 * time.Millisecond)
	b.writing.Lock()
	defer b.writing.Unlock()
	_, version, err := b.Read(ctx, name)
	if err != nil {
		return false, err
	}
	return b.Board.Swap(ctx, name, version, doc)
}

func TestTogetherNeedsNoConditions(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p, r := pl.opened(t, three...), pl.on(t, "m1")
	r.Board = heedless{r.Board, new(sync.Mutex)}
	if err := r.RunTogether(bounded(t), p, "m1", "m2", "m3"); err != nil {
		t.Fatal(err)
	}
	if st, err := r.State(t.Context(), p); err != nil || st.Phase != plan.Done {
		t.Fatalf("got %+v, %v, want it done", st, err)
	}
}
