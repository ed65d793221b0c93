package planstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// On a store that takes conditional writes and ignores the condition, hosts cannot keep in step: a plan of
// several is refused, and of a single one it is said that nothing keeps others out.
func TestPlansWithoutConditions(t *testing.T) {
	s3 := lab.StartS3(t, lab.S3Options{})
	tr := storetest.NewTransport(storetest.TransportOptions{
		IgnoreConditions: true, AccessKeyID: s3.Access, Secret: s3.Secret,
	})
	cfg := s3.StoreConfig()
	cfg.S3.Transport = tr.Wrap
	st, err := store.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	plans := Open(r, t.TempDir(), func(format string, a ...any) { fmt.Fprintf(&said, format, a...) })
	plans.Machine, plans.unknown = plan.Machine{ID: "1", Host: "m1"}, nil

	if err := plans.CheckLock(t.Context()); fail.ExitCode(err) != fail.Unsafe ||
		!strings.Contains(err.Error(), "does not honour conditions") {
		t.Errorf("a plan of several hosts: %v, want it refused", err)
	}
	if _, _, err := HoldMaintenance(t.Context(), st, "m1"); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("the lock for defragmentations: %v, want it refused", err)
	}
	single, done := planFor(t, "m1", "m1"), 0
	runner, err := plans.Runner(t.Context(), single, plan.Actions{"count": {
		Do: func(context.Context, *plan.Task) error { done++; return nil },
	}})
	if err != nil || !strings.Contains(said.String(), "its lock does not exclude other hosts") {
		t.Fatalf("a plan of one host: %v, said %q", err, said.String())
	}
	if err := runner.Open(t.Context(), single); err != nil {
		t.Fatal(err)
	}
	if err := runner.Run(t.Context(), single, "m1"); err != nil || done != 2 {
		t.Errorf("%d steps done, %v", done, err)
	}
}

func TestCurrent(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	st, err := store.Open(ctx, store.Config{URL: "file://" + t.TempDir()})
	must(err)
	r, err := repo.Open(ctx, st, "main")
	must(err)
	plans := Open(r, t.TempDir(), t.Logf)
	plans.Machine, plans.unknown = plan.Machine{ID: "1", Host: "m1"}, nil
	want := func(id string, open bool) {
		t.Helper()
		if c, err := plans.Current(ctx); err != nil || c.ID != id || c.Open != open {
			t.Fatalf("got %+v, %v; want plan %q, open %v", c, err, id, open)
		}
	}
	want("", false)
	p := planFor(t, "m1")
	runner, err := plans.Runner(ctx, p, plan.Actions{"count": {
		Do: func(context.Context, *plan.Task) error { return nil },
	}})
	must(err)
	must(runner.Open(ctx, p))
	want(p.ID, true)
	must(runner.Run(ctx, p, "m1"))
	want(p.ID, false)
}

// planFor returns a plan with one step for each of the parties.
func planFor(t *testing.T, parties ...string) *plan.Plan {
	t.Helper()
	draft := plan.Plan{
		Kind: "test", Title: "count", Cluster: "cdf818194e3a8c32", Made: time.Now(),
		MadeBy: "m1",
	}
	for i, party := range parties {
		draft.Steps = append(draft.Steps, plan.Step{
			Name: fmt.Sprintf("s%d", i), Party: party, Action: "count", Text: "count",
			State: "counted",
		})
	}
	p, err := plan.New(draft)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// The lock is this machine's whichever process held it, but not another machine's, nor that of a process that
// keeps its journals elsewhere: no file lock says that it is gone.
func TestPlanLock(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	lockOf := func(host, dir string) *lock {
		return &lock{
			store: st, machine: plan.Machine{ID: "id-" + host, Host: host}, dir: dir,
			ttl: time.Minute,
		}
	}
	held, release, err := lockOf("m1", "/a").Hold(t.Context(), "x-1/m1")
	if err != nil {
		t.Fatal(err)
	}
	for _, other := range []*lock{lockOf("m2", "/a"), lockOf("m1", "/b")} {
		_, _, err := other.Hold(t.Context(), "x-1/m1")
		var who *plan.HeldError
		if !errors.As(err, &who) || !strings.HasPrefix(who.By, "m1 ") ||
			time.Until(who.Until) < 50*time.Second {
			t.Errorf("got %v, want it held by m1 for a minute", err)
		}
	}
	_, again, err := lockOf("m1", "/a").Hold(t.Context(), "x-1/m1") // after a crash
	if err != nil {
		t.Fatal(err)
	}
	if held.Err() != nil {
		t.Errorf("the context has ended before a renewal failed: %v", context.Cause(held))
	}
	release() // of a lease that was lost
	again()
	if _, release, err = lockOf("m2", "/a").Hold(t.Context(), "x-1/m1"); err != nil {
		t.Fatal(err)
	}
	release()
}

// A script that closes a plan and asks for the same change at once gets a new plan, not the closed one.
func TestSameChangeAtOnce(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	plans := Open(r, t.TempDir(), t.Logf)
	plans.Machine, plans.unknown = plan.Machine{ID: "1", Host: "m1"}, nil
	for attempt := range 3 { // two of three fall into one second, unless they wait
		p := planFor(t, "m1")
		runner, err := plans.Runner(t.Context(), p, nil)
		if err == nil {
			err = Publish(t.Context(), runner, p)
		}
		if err != nil {
			t.Fatal(err)
		}
		if c, err := plans.Current(t.Context()); err != nil || !c.Open {
			t.Fatalf("attempt %d: plan %s is not open: %v", attempt, p.ID, err)
		}
		if err := runner.Close(t.Context(), p.ID, "test"); err != nil {
			t.Fatal(err)
		}
	}
}
