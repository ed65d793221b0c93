package coord

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
)

const key = "coordination/leases/snapshot.json"

var tick = time.Date(2026, 11, 20, 12, 0, 0, 0, time.UTC)

func fileStore(t *testing.T) (store.Store, string) {
	t.Helper()
	dir := t.TempDir()
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	return st, dir
}

func claim(holder string) LeaseClaim { return LeaseClaim{Holder: holder, Tick: tick, TTL: time.Minute} }

func take(t *testing.T, st store.Store, c LeaseClaim, want LeaseOutcome) *Lease {
	t.Helper()
	l, got, err := TakeLease(t.Context(), st, key, c)
	if err != nil || got != want {
		t.Fatalf("Take by %s: %v, %v, want %v", c.Holder, got, err, want)
	}
	return l
}

// age sets the store's time of the lease object back.
func age(t *testing.T, dir string, by time.Duration) {
	t.Helper()
	path := filepath.Join(dir, key)
	st, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	old := st.ModTime().Add(-by)
	if err := os.Chtimes(path, old, old); err != nil {
		t.Fatal(err)
	}
}

func TestLeaseLife(t *testing.T) {
	st, _ := fileStore(t)
	ctx := t.Context()
	mine := take(t, st, claim("m1"), LeaseMine)
	held := take(t, st, claim("m2"), LeaseHeld)
	if s := held.Status(); s.Holder != "m1" || !s.Tick.Equal(tick) || time.Until(s.Until) < 50*time.Second ||
		time.Until(s.Until) > 70*time.Second {
		t.Errorf("held: %+v", s)
	}
	for _, err := range []error{held.Renew(ctx), held.Finish(ctx, "x")} {
		if !errors.Is(err, ErrLeaseLost) {
			t.Errorf("on another's lease: %v, want %v", err, ErrLeaseLost)
		}
	}
	if err := mine.Renew(ctx); err != nil {
		t.Fatal(err)
	}
	if err := mine.Release(ctx); err != nil {
		t.Fatal(err)
	}
	mine = take(t, st, claim("m2"), LeaseMine) // released without being finished
	if err := mine.Finish(ctx, "ok: backup 1"); err != nil {
		t.Fatal(err)
	}
	if err := mine.Renew(ctx); !errors.Is(err, ErrLeaseLost) {
		t.Errorf("Renew after Finish: %v, want %v", err, ErrLeaseLost)
	}
	done := take(t, st, claim("m3"), LeaseDone)
	if s := done.Status(); s.DoneBy != "m2" || s.Result != "ok: backup 1" || !s.Done.Equal(tick) ||
		s.Holder != "" {
		t.Errorf("done: %+v", s)
	}
	earlier := claim("m3")
	earlier.Tick = tick.Add(-time.Hour)
	take(t, st, earlier, LeaseDone) // a later tick includes a missed one
	later := claim("m3")
	later.Tick = tick.Add(time.Hour)
	last := take(t, st, later, LeaseMine)
	if s := last.Status(); !s.Done.Equal(tick) || s.DoneBy != "m2" {
		t.Errorf("status after the next claim: %+v", s)
	}
	take(t, st, claim("m4"), LeaseDone) // also during the next tick
}

func TestLeaseTakeover(t *testing.T) {
	st, dir := fileStore(t)
	first := take(t, st, claim("m1"), LeaseMine)
	age(t, dir, 45*time.Second)
	take(t, st, claim("m2"), LeaseHeld)
	age(t, dir, 18*time.Second)
	second := take(t, st, claim("m2"), LeaseMine)
	for name, err := range map[string]error{
		"Renew":  first.Renew(t.Context()),
		"Finish": first.Finish(t.Context(), "late"),
	} {
		if !errors.Is(err, ErrLeaseLost) {
			t.Errorf("%s of a lost lease: %v, want %v", name, err, ErrLeaseLost)
		}
	}
	if err := first.Release(t.Context()); err != nil {
		t.Errorf("Release of a lost lease: %v", err)
	}
	take(t, st, claim("m3"), LeaseHeld)
	if err := second.Finish(t.Context(), "done"); err != nil {
		t.Fatal(err)
	}
	if s := take(t, st, claim("m3"), LeaseDone).Status(); s.DoneBy != "m2" {
		t.Errorf("done by %q, want m2", s.DoneBy)
	}
}

// TestLeaseGone checks that only the lease of a holder that has certainly stopped is taken over early.
func TestLeaseGone(t *testing.T) {
	st, _ := fileStore(t)
	first := take(t, st, claim("m1, process 1"), LeaseMine)
	again := claim("m1, process 2")
	again.Gone = func(holder string) bool { return holder == "m1, process 1" }
	second := take(t, st, again, LeaseMine)
	if err := first.Renew(t.Context()); !errors.Is(err, ErrLeaseLost) {
		t.Errorf("Renew by the replaced holder: %v, want %v", err, ErrLeaseLost)
	}
	take(t, st, again, LeaseHeld) // by process 2, which is running
	if err := second.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestLeaseClocks checks that a machine with a wrong clock neither takes a lease early nor waits forever, as
// only the store's clock decides.
func TestLeaseClocks(t *testing.T) {
	st, dir := fileStore(t)
	for _, at := range []time.Duration{-24 * time.Hour, 0, 24 * time.Hour} {
		c := claim("m1")
		c.Tick = time.Now().Add(at)
		l := take(t, st, c, LeaseMine)
		c.Holder = "m2"
		take(t, st, c, LeaseHeld)
		age(t, dir, 2*time.Minute)
		take(t, st, c, LeaseMine)
		if err := l.Finish(t.Context(), "x"); !errors.Is(err, ErrLeaseLost) {
			t.Fatal(err)
		}
		age(t, dir, 2*time.Minute)
		if err := take(t, st, c, LeaseMine).Finish(t.Context(), "x"); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLeaseHugeResult checks that nobody can block a schedule with a result that becomes larger when it is
// copied.
func TestLeaseHugeResult(t *testing.T) {
	st, dir := fileStore(t)
	huge := LeaseStatus{Result: strings.Repeat("~", 1_000_000)}
	doc, err := object.Seal(leaseKind, leaseFormat, leaseRecord{LeaseStatus: huge})
	if err != nil {
		t.Fatal(err)
	}
	doc = bytes.ReplaceAll(doc, []byte("~"), []byte("<")) // which Seal writes with six characters
	at := bytes.LastIndex(doc, []byte("sha256:")) + len("sha256:")
	copy(doc[at:], strings.Repeat("0", 64))
	sum := sha256.Sum256(doc)
	hex.Encode(doc[at:at+64], sum[:])
	if err := object.Unseal(leaseKind, leaseFormat, doc, &leaseRecord{}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, key)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, doc, 0o600); err != nil {
		t.Fatal(err)
	}
	take(t, st, claim("m1"), LeaseMine)
}

// TestLeaseDamaged checks that a damaged lease object can only cause a tick to be done twice.
func TestLeaseDamaged(t *testing.T) {
	st, dir := fileStore(t)
	first := take(t, st, claim("m1"), LeaseMine)
	if err := os.WriteFile(filepath.Join(dir, key), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	second := take(t, st, claim("m2"), LeaseMine)
	if err := first.Finish(t.Context(), "x"); !errors.Is(err, ErrLeaseLost) {
		t.Errorf("%v, want %v", err, ErrLeaseLost)
	}
	if err := second.Finish(t.Context(), "x"); err != nil {
		t.Error(err)
	}
}

func TestBadClaims(t *testing.T) {
	st, _ := fileStore(t)
	for name, c := range map[string]struct {
		key string
		c   LeaseClaim
	}{
		"no coordination object": {"main/snapshots/x", claim("m")},
		"the clock":              {clockKey, claim("m")},
		"no holder":              {key, claim("")},
		"no tick":                {key, LeaseClaim{Holder: "m", TTL: time.Minute}},
		"no TTL":                 {key, LeaseClaim{Holder: "m", Tick: tick}},
		"a week":                 {key, LeaseClaim{Holder: "m", Tick: tick, TTL: 7 * 24 * time.Hour}},
	} {
		if _, _, err := TakeLease(t.Context(), st, c.key, c.c); err == nil {
			t.Errorf("%s: taken", name)
		}
	}
}

// TestLeaseLostAnswers loses the response to each operation. The next attempt must have the right outcome,
// and the tick is finished once.
func TestLeaseLostAnswers(t *testing.T) {
	for lost := range 30 {
		st, _ := fileStore(t)
		n := 0
		flaky := storetest.WithHooks(st, storetest.Hooks{
			After: func(_ context.Context, op, key string) error {
				if n++; n-1 == lost {
					return storetest.DeadError(op, key)
				}
				return nil
			},
		})
		again := func(f func() error) {
			t.Helper()
			for range 3 {
				if err := f(); err == nil {
					return
				} else if !errors.Is(err, store.Unreachable) {
					t.Fatalf("response %d lost: %v", lost, err)
				}
			}
			t.Fatalf("response %d lost: no success", lost)
		}
		var l *Lease
		var outcome LeaseOutcome
		again(func() (err error) { l, outcome, err = TakeLease(t.Context(), flaky, key, claim("m1")); return err })
		// the write succeeded and its response was lost: its own older claim has the lease until it expires
		if outcome == LeaseHeld {
			if l.Status().Holder != "m1" {
				t.Fatalf("response %d lost: held by %q", lost, l.Status().Holder)
			}
			continue
		}
		again(func() error { return l.Renew(t.Context()) })
		again(func() error { return l.Renew(t.Context()) })
		again(func() error { return l.Finish(t.Context(), "done") })
		if s := take(t, st, claim("m2"), LeaseDone).Status(); s.DoneBy != "m1" || s.Result != "done" {
			t.Fatalf("response %d lost: %+v", lost, s)
		}
		if lost > 20 && n > lost {
			t.Fatalf("%d operations for one life of a lease", n)
		}
	}
}

// TestHold checks that Hold keeps a lease beyond its TTL, and ends the context when the lease is lost.
func TestHold(t *testing.T) {
	st, dir := fileStore(t)
	c := claim("m1")
	c.TTL = 5 * time.Second
	l := take(t, st, c, LeaseMine)
	held, stop := l.Hold(t.Context())
	first, err := st.Head(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, 20*time.Second, "the lease is renewed", func() error {
		now, err := st.Head(t.Context(), key)
		if err == nil && now.ETag == first.ETag {
			err = errors.New("not yet")
		}
		return err
	})
	if held.Err() != nil {
		t.Fatalf("the context ended: %v", context.Cause(held))
	}
	age(t, dir, time.Hour) // as after a suspension
	take(t, st, claim("m2"), LeaseMine)
	select {
	case <-held.Done():
	case <-time.After(20 * time.Second):
		t.Fatal("the context did not end with the lease")
	}
	if err := context.Cause(held); !errors.Is(err, ErrLeaseLost) {
		t.Errorf("cause %v, want %v", err, ErrLeaseLost)
	}
	stop()
	stop()
}

func TestHoldStoreGone(t *testing.T) {
	st, _ := fileStore(t)
	var down atomic.Bool
	flaky := storetest.WithHooks(st, storetest.Hooks{Before: func(ctx context.Context, op, key string) error {
		if down.Load() {
			return storetest.DeadError(op, key)
		}
		return nil
	}})
	c := claim("m1")
	c.TTL = time.Second
	began := time.Now()
	l := take(t, flaky, c, LeaseMine)
	down.Store(true)
	held, stop := l.Hold(t.Context())
	defer stop()
	<-held.Done()
	if err := context.Cause(held); !errors.Is(err, ErrLeaseLost) || time.Since(began) < 900*time.Millisecond {
		t.Errorf("cause %v after %v, want %v after the TTL", err, time.Since(began), ErrLeaseLost)
	}
}

// TestHoldStop checks that stop ends the renewals and keeps the lease.
func TestHoldStop(t *testing.T) {
	st, _ := fileStore(t)
	l := take(t, st, claim("m1"), LeaseMine)
	held, stop := l.Hold(t.Context())
	stop()
	if !errors.Is(held.Err(), context.Canceled) || errors.Is(context.Cause(held), ErrLeaseLost) {
		t.Errorf("after stop: %v", context.Cause(held))
	}
	if err := l.Finish(t.Context(), "ok"); err != nil {
		t.Fatal(err)
	}
}

// TestFinishedInTheFuture checks that a tick that a host with a wrong clock finished in the future does not
// count for current ticks.
func TestFinishedInTheFuture(t *testing.T) {
	st, _ := fileStore(t)
	wrong := claim("m1")
	wrong.Tick = tick.AddDate(10, 0, 0)
	if err := take(t, st, wrong, LeaseMine).Finish(t.Context(), "ok"); err != nil {
		t.Fatal(err)
	}
	if err := take(t, st, claim("m2"), LeaseMine).Finish(t.Context(), "ok"); err != nil {
		t.Fatal(err)
	}
	if got := take(t, st, claim("m3"), LeaseDone).Status(); !got.Done.Equal(tick) || got.DoneBy != "m2" {
		t.Errorf("done: %+v, want tick %v by m2", got, tick)
	}
}
