package coord_test

import (
	"errors"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

// TestForgedPause checks that only a pinned host can pause jobs, in its own name and for a bounded time.
func TestForgedPause(t *testing.T) {
	st, now := repotest.StoreOf(t), time.Now()
	m1, m2, stranger := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2"), repotest.NewHost(t, "m3")
	reader := trusting(t, st, m1.Policy(m2))
	holds := func(what string, want bool) {
		t.Helper()
		if p, err := reader.Marks().Pause(t.Context()); err != nil || p.Holds(now) != want {
			t.Errorf("%s: %+v, %v", what, p, err)
		}
	}
	put := func(by repotest.Host, name string) {
		t.Helper()
		p := coord.Pause{Host: name, At: now, Until: now.Add(time.Hour), Reason: "disks"}
		if err := trusting(t, st, by.Policy()).Marks().PutPause(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	holds("no document", false)
	put(m2, "m2")
	holds("of a pinned host", true)
	put(stranger, "m3")
	holds("of a stranger", false)
	put(m2, "m1")
	holds("in the name of another host", false)

	const key = "coordination/pause.json"
	p := coord.Pause{Host: "m2", At: now, Until: now.Add(time.Hour)}
	doc, err := object.Seal("pause", 1, p)
	if err != nil {
		t.Fatal(err)
	}
	repotest.PutRaw(t, reader.Store(), key, doc)
	holds("unsigned", false)
	p.Until = now.Add(coord.PauseMax + time.Second)
	if doc, err = trusting(t, st, m2.Policy()).Documents().Seal(key, "pause", 1, p); err != nil {
		t.Fatal(err)
	}
	repotest.PutRaw(t, reader.Store(), key, doc)
	holds("too long", false)
}

// TestPauseReplaced checks that a pause from a slower clock still follows the last one, and that a machine
// whose key does not count replaces none.
func TestPauseReplaced(t *testing.T) {
	st, now := repotest.StoreOf(t), time.Now()
	m1, laptop := repotest.NewHost(t, "m1"), repotest.NewHost(t, "laptop")
	master := trusting(t, st, m1.Policy(m1)).Marks()
	begun := coord.Pause{Host: "m1", At: now, Until: now.Add(time.Hour), Reason: "disks"}
	if err := master.PutPause(t.Context(), begun); err != nil {
		t.Fatal(err)
	}
	unpinned := trusting(t, st, laptop.Policy(m1)).Marks()
	err := unpinned.PutPause(t.Context(), coord.Pause{Host: "laptop", At: now, Until: begun.Until})
	if !errors.Is(err, coord.ErrNotAHost) {
		t.Errorf("a pause with a key that is not pinned: %v", err)
	}
	slow := now.Add(-time.Minute)
	if err := master.PutPause(t.Context(), coord.Pause{Host: "m1", At: slow, Until: slow}); err != nil {
		t.Fatal(err)
	}
	if p, err := master.Pause(t.Context()); err != nil || !p.At.After(begun.At) || p.Holds(now) {
		t.Errorf("the end of a pause at %v: %+v, %v", begun.At, p, err)
	}
}

// TestPauseWithRoster is a regression test: on masters that `steward setup` had joined, anyone with write
// access to the store could pause backups.
func TestPauseWithRoster(t *testing.T) {
	st, now := repotest.StoreOf(t), time.Now()
	joined, stranger := repotest.NewHost(t, "m2"), repotest.NewHost(t, "m3")
	policy := repotest.NewHost(t, "m1").Policy()
	policy.RosterKey = repotest.NewHost(t, "code").Pin().Key
	policy.Ring.AddMore(joined.Pin())
	for by, want := range map[*repotest.Host]bool{&joined: true, &stranger: false} {
		p := coord.Pause{Host: by.Pin().Host, At: now, Until: now.Add(time.Hour)}
		if err := trusting(t, st, by.Policy()).Marks().PutPause(t.Context(), p); err != nil {
			t.Fatal(err)
		}
		got, err := trusting(t, st, policy).Marks().Pause(t.Context())
		if err != nil || got.Holds(now) != want {
			t.Errorf("by %s: %+v, %v", p.Host, got, err)
		}
	}
}
