package repo

import (
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// A world is a store, and whether something has happened to it that a person must hear of.
type world struct {
	MemoryState
	clock time.Time
	lost  bool
}

func (w *world) keep(ids []object.SnapshotID) {
	w.Backups, w.Newest = slices.Clone(ids), RememberedBackup{}
	if len(ids) > 0 {
		w.Newest.ID = ids[len(ids)-1]
	}
}

func (w *world) backUp(n int) {
	for range n {
		w.clock = w.clock.Add(time.Hour)
		w.keep(append(w.Backups, object.NewSnapshotID(w.clock)))
	}
}

func (w *world) empty() {
	w.lost, w.Accepted = w.lost || len(w.Backups) > 0, time.Time{}
	w.Identity[0]++
	w.keep(nil)
}

func (w *world) accept() {
	w.backUp(1)
	w.Accepted, w.lost = w.clock.Add(time.Second), false
}

// events happen between two listings.
var events = []struct {
	name   string
	happen func(w *world, n int)
}{
	{"backups", (*world).backUp},
	{"backups and a prune", func(w *world, n int) {
		w.backUp(n)
		w.keep(w.Backups[max(0, len(w.Backups)-2):])
	}},
	{"a new repository.json", func(w *world, _ int) { w.Identity[0]++ }},
	{"emptied and filled", func(w *world, n int) { w.empty(); w.backUp(n) }},
	{"replaced by one that was once accepted", func(w *world, n int) {
		w.empty()
		w.backUp(n)
		w.Accepted = time.Unix(1, 0)
	}},
	{"all backups deleted, then one taken", func(w *world, _ int) {
		w.lost = w.lost || len(w.Backups) > 1
		w.keep(nil)
		w.backUp(1)
	}},
	{"the newest deleted", func(w *world, n int) {
		w.lost = w.lost || n > 0 && len(w.Backups) > 0
		w.keep(w.Backups[:max(0, len(w.Backups)-n)])
	}},
	{"accepted", func(w *world, _ int) { w.accept() }},
	{"emptied and accepted", func(w *world, _ int) { w.empty(); w.accept() }},
	{"another store", func(w *world, n int) {
		w.empty()
		w.backUp(n)
		w.Store, w.lost = w.Store+"x", false
	}},
}

// TestMemoryLossProperty checks that a loss is reported exactly from the event that caused it until an
// acceptance.
func TestMemoryLossProperty(t *testing.T) {
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 2000 {
		w := &world{MemoryState: MemoryState{Store: "a"}, clock: time.Unix(1e9, 0)}
		m := Memory{}.Next(w.MemoryState)
		var life []any
		for range 12 {
			e, n := events[random.IntN(len(events))], random.IntN(4)
			e.happen(w, n)
			m, life = m.Next(w.MemoryState), append(life, e.name, n)
			if reported := len(m.Lost) > 0; reported != w.lost {
				t.Fatalf("loss reported: %t, after %v", reported, life)
			}
			back := m.Next(MemoryState{Store: w.Store}).Next(w.MemoryState)
			if !slices.Equal(back.Lost, m.Lost) {
				t.Fatalf("a remounted disk changes the losses from %v to %v, after %v", m.Lost, back.Lost, life)
			}
		}
	}
}

// TestLargeMemory checks that a loss survives a restart, however many backups there are.
func TestLargeMemory(t *testing.T) {
	w, path := &world{clock: time.Unix(1e9, 0)}, filepath.Join(t.TempDir(), "new", "main.json")
	w.backUp(3000)
	m, gone := Memory{}.Next(w.MemoryState), w.Backups[2999:]
	w.keep(w.Backups[:2999])
	if err := m.Next(w.MemoryState).Save(path); err != nil {
		t.Fatal(err)
	}
	if got, err := LoadMemory(path); err != nil || !slices.Equal(got.Lost, gone) {
		t.Errorf("lost %v, %v; want %v", got.Lost, err, gone)
	}
}
