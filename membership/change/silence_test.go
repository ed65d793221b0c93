package change

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/platform"
	"etcd-steward/membership"
)

// TestWatchFor: the minute counts from when the plan was made, by a clock that cannot be set; on another
// machine, or after a reboot, it starts again.
func TestWatchFor(t *testing.T) {
	p := normalPace
	now := platform.Moment{Boot: "a", Up: time.Hour}
	at := func(boot string, ago time.Duration) *platform.Moment {
		return &platform.Moment{Boot: boot, Up: now.Up - ago}
	}
	for name, x := range map[string]struct {
		silent *platform.Moment
		want   time.Duration
	}{
		"not known":           {nil, time.Minute},
		"just now":            {at("a", 0), time.Minute},
		"20 s ago":            {at("a", 20*time.Second), 40 * time.Second},
		"55 s ago":            {at("a", 55*time.Second), 10 * time.Second},
		"long ago":            {at("a", 30*time.Minute), 10 * time.Second},
		"elsewhere":           {at("b", 30*time.Minute), time.Minute},
		"in the future":       {at("a", -time.Second), time.Minute},
		"no boot":             {at("", 30*time.Minute), time.Minute},
		"the zero value of a": {&platform.Moment{}, time.Minute},
	} {
		if got := watchFor(membership.Basis{Silent: x.silent}, now, p); got != x.want {
			t.Errorf("%s: %v, want %v", name, got, x.want)
		}
	}
	if got := watchFor(membership.Basis{Silent: &platform.Moment{}}, platform.Moment{},
		p); got != time.Minute {
		t.Errorf("where no boot is known: %v, want a minute", got)
	}
	if a, b := platform.CurrentMoment(), platform.CurrentMoment(); a.Boot == "" || a.Boot != b.Boot || b.Up < a.Up ||
		a.Up <= 0 {
		t.Errorf("this machine's moments are %+v and %+v", a, b)
	}
}

// confirm does the step in which a member's death is confirmed, of a plan made of that basis, and says how
// long it took.
func (r *rig) confirm(p plan.Plan, pace Pace) (time.Duration, error) {
	r.t.Helper()
	sealed, err := plan.New(p)
	if err != nil {
		r.t.Fatal(err)
	}
	s := r.site()
	s.Pace = pace
	begun := time.Now()
	err = s.Actions()[membership.ActionConfirmDead].Do(within(r.t, 2*time.Minute), &plan.Task{Plan: sealed})
	return time.Since(begun), err
}

// TestDeadSince: a member is watched for what is left of its minute, never shorter because of a clock; and
// one that comes back after the plan was made is not replaced.
func TestDeadSince(t *testing.T) {
	slow(t)
	t.Parallel()
	r := newRig(t, lab.EtcdOptions{Members: 3})
	r.Kill(2)
	pace := hurry
	pace.Dead = 3 * time.Second
	made := r.origin("")
	earlier := made
	minute := pace
	minute.Dead = time.Minute
	earlier.At.Up -= minute.Dead // what a person takes to read the plan
	p, err := earlier.Replace(membership.Replacement{Who: "m2"})
	if err != nil {
		t.Fatal(err)
	}
	took, err := r.confirm(p, minute)
	if err != nil || took >= minute.Dead {
		t.Errorf("it was watched for %v, though it was silent for long before (%v)", took, err)
	}
	wrong := made
	wrong.At = platform.Moment{Boot: "another machine's", Up: made.At.Up - time.Hour}
	v := *made.View
	v.At = v.At.Add(-time.Hour) // the wall clock, on which nothing depends
	wrong.View = &v
	if p, err = wrong.Replace(membership.Replacement{Who: "m2"}); err != nil {
		t.Fatal(err)
	}
	if took, err := r.confirm(p, pace); err != nil || took < pace.Dead {
		t.Errorf("it was watched for %v only (%v)", took, err)
	}
	r.Restart(t, 2)
	r.WaitHealthy(t, 2)
	if _, err = r.confirm(p, pace); fail.ExitCode(err) != fail.Unsafe ||
		!strings.Contains(err.Error(), "it is not dead") {
		t.Errorf("a member that came back: %v", err)
	}
}

// TestElectionMeanwhile: after an election since the plan was made, nothing is changed until the leader has
// led for a while; while it does not stay, it is refused.
func TestElectionMeanwhile(t *testing.T) {
	slow(t)
	t.Parallel()
	r := newRig(t, lab.EtcdOptions{Members: 3})
	cli := r.ClientOf(t, 0)
	p, err := r.origin("the test shrinks it").Remove("m2")
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := plan.New(p)
	if err != nil {
		t.Fatal(err)
	}
	removal, _ := sealed.Step(membership.ActionRemoveMember)
	elect := func() {
		to := "m0"
		if r.Leader(t) == 0 {
			to = "m1"
		}
		lab.Eventually(t, 30*time.Second, "the leadership moves", func() error {
			_, err := r.site().MoveLeader(t.Context(), to, t.Logf)
			return err
		})
	}
	elect()
	s := r.site()
	s.Pace.Calm, s.Pace.Retry = time.Minute, 500*time.Millisecond
	remove := s.Actions()[membership.ActionRemoveMember].Do
	err = remove(t.Context(), &plan.Task{Plan: sealed, Step: removal})
	wantRefused(t, "right after an election", err, fail.Unsafe, "leadership is not stable", "steward health")
	r.want(cli, "m0", "m1", "m2")
	if err = r.site().Actions()[membership.ActionRemoveMember].Do(t.Context(),
		&plan.Task{Plan: sealed, Step: removal}); err != nil {
		t.Fatal(err)
	}
	r.want(cli, "m0", "m1")
	s.Pace.Calm = time.Hour
	if err = s.Actions()[membership.ActionRemoveMember].Do(t.Context(),
		&plan.Task{Plan: sealed, Step: removal}); err != nil {
		t.Errorf("after a crash behind the removal: %v", err) // it is done: nothing is waited for
	}
}
