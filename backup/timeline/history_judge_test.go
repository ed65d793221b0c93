package timeline

import (
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

const day = 24 * time.Hour

var (
	a1 = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	a2 = object.Timeline{Cluster: repotest.ClusterA, Cut: 2}
	a3 = object.Timeline{Cluster: repotest.ClusterA, Cut: 3}
	b1 = object.Timeline{Cluster: repotest.ClusterB, Cut: 1}
	b2 = object.Timeline{Cluster: repotest.ClusterB, Cut: 2}
)

// A writer is one machine's access to a repository.
type writer struct {
	*testing.T
	repo  *repo.Repo
	store store.Store
}

func newWriter(t *testing.T, st store.Store, p *trust.Policy) writer {
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	return writer{t, r.Trusting(p), st}
}

func (w writer) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w writer) history() *History {
	c, err := w.repo.Catalog(w.Context())
	w.check(err)
	h, err := ReadHistory(w.Context(), w.repo, c)
	w.check(err)
	return h
}

func (w writer) backUp(t object.Timeline, rev object.Revision, ago time.Duration) {
	repotest.TakeBackup(w, w.repo, t, rev, time.Now().Add(-ago))
}

func (w writer) restoreAsB(rev object.Revision, ago time.Duration) {
	w.check(w.repo.AddSuccessor(w.Context(), repo.Successor{
		ClusterID: repotest.ClusterB, Timeline: a1, Revision: 450, NewRevision: rev,
		Restored: time.Now().Add(-ago),
	}))
}

func (w writer) accept(t object.Timeline) { w.check(w.history().Accept(w.Context(), t, "m")) }

// unpinned returns the same machine without pins.
func (w writer) unpinned() writer {
	return newWriter(w.T, w.store, &trust.Policy{Ring: &trust.Ring{}, Signer: w.repo.Trust().Signer})
}

// audit logs a run of `backup create` around a time.
func (w writer) audit(ago time.Duration, flags ...string) {
	signer, err := w.repo.Trust().Signer()
	w.check(err)
	at := time.Now().Add(-ago)
	e := coord.AuditEntry{
		Started: at.Add(-time.Hour), Host: "m", User: "root", Steward: "old",
		Command: "backup create", Flags: flags,
	}
	w.check(coord.AppendAudit(w.Context(), w.repo.Documents(), e, at.Add(time.Second), signer))
}

// TestBreakRule: which breaks are open after timeline a1, at revision 450, and which history is the default.
func TestBreakRule(t *testing.T) {
	for name, c := range map[string]struct {
		events func(m, stranger writer)
		open   []object.Timeline
		main   object.Timeline
	}{
		"nothing":          {func(_, _ writer) {}, nil, a1},
		"a lower revision": {func(m, _ writer) { m.backUp(a2, 348, day) }, []object.Timeline{a2}, a1},
		"another ID":       {func(m, _ writer) { m.backUp(b1, 900, day) }, []object.Timeline{b1}, a1},
		"twice": {
			func(m, _ writer) { m.backUp(a2, 348, 2*day); m.backUp(a3, 900, day) },
			[]object.Timeline{a2, a3},
			a1,
		},
		"a restore ends a break": {
			func(m, _ writer) { m.backUp(a2, 3, 3*day); m.restoreAsB(1000, 2*day); m.backUp(b1, 1000, day) },
			nil, b1,
		},
		"a restore that never ran ends none": {
			func(m, _ writer) { m.backUp(a2, 3, 3*day); m.restoreAsB(1000, day) }, []object.Timeline{a2}, a1,
		},
		"a restored cluster starts empty": {
			func(m, _ writer) { m.restoreAsB(1000, 2*day); m.backUp(b1, 5, day) }, []object.Timeline{b1}, a1,
		},
		"a restore explains one timeline": {
			func(m, _ writer) {
				m.restoreAsB(1000, 3*day)
				m.backUp(b1, 2000, 2*day)
				m.backUp(b2, 1500, day)
			},
			[]object.Timeline{b2},
			b1,
		},
		"the first ID returns empty after a restore": {
			func(m, _ writer) { m.restoreAsB(1000, 3*day); m.backUp(b1, 1000, 2*day); m.backUp(a2, 5, day) },
			[]object.Timeline{a2},
			b1,
		},
		"a restore under the old ID": {func(m, _ writer) {
			m.check(NoteRestore(m.Context(), m.repo, a1.Cluster, 440))
			m.backUp(a2, 440, 0)
		}, nil, a2},
		"accepted":                  {func(m, _ writer) { m.backUp(a2, 3, day); m.accept(a2) }, nil, a2},
		"the earlier one is chosen": {func(m, _ writer) { m.backUp(b1, 3, day); m.accept(a1) }, nil, a1},
		"an old one of a release":   {func(m, _ writer) { m.backUp(a2, 3, 8*day) }, nil, a2},
		"an old one that was noted": {func(m, _ writer) {
			m.check(m.history().NoteOrigin(m.Context(), a2, Cluster{ID: a2.Cluster, Revision: 3}, "", false))
			m.backUp(a2, 3, 8*day)
		}, []object.Timeline{a2}, a1},
		"the earlier one's first backups are pruned": {func(m, _ writer) {
			m.check(m.history().NoteOrigin(m.Context(), b1, Cluster{ID: b1.Cluster, Revision: 3}, "", false))
			m.backUp(b1, 3, 30*day)
		}, []object.Timeline{b1}, a1},
		"a restore is given up, and the backups before it are pruned": {
			func(m, _ writer) { m.restoreAsB(1000, 31*day); m.backUp(b1, 1000, 30*day) }, nil, a1,
		},
		"the record of a restore is lost": {func(m, _ writer) {
			m.restoreAsB(1000, 2*day)
			m.check(m.history().NoteOrigin(m.Context(), b1, Cluster{ID: b1.Cluster, Revision: 1000}, "", false))
			m.backUp(b1, 1000, day)
			m.check(m.repo.Store().Delete(m.Context(), "successors/"+b1.Cluster.String()+".json"))
		}, nil, b1},
		"a later restore under the old ID never runs": {func(m, _ writer) {
			m.check(NoteRestore(m.Context(), m.repo, a1.Cluster, 440))
			m.check(m.history().NoteOrigin(m.Context(), a2, Cluster{ID: a2.Cluster, Revision: 440}, "", false))
			m.backUp(a2, 440, 0)
			m.check(NoteRestore(m.Context(), m.repo, a1.Cluster, 9000))
		}, nil, a2},
		"a master without pins vouches for no stranger": {func(m, s writer) {
			s.restoreAsB(1, 2*day)
			m.check(m.unpinned().history().NoteOrigin(m.Context(), b1, Cluster{ID: b1.Cluster, Revision: 3}, "", false))
			m.backUp(b1, 3, day)
		}, []object.Timeline{b1}, a1},
		"accepted where no break is seen": {
			func(m, s writer) { s.restoreAsB(1, 2*day); m.backUp(b1, 3, day); m.unpinned().accept(b1) },
			nil, b1,
		},
		"accepted under a release without notes": {
			func(m, _ writer) { m.backUp(a2, 3, day); m.audit(day, "adopt") }, nil, a2,
		},
		"other entries of the audit log": {func(m, s writer) {
			m.backUp(a2, 3, day)
			m.audit(day)
			m.audit(day, "adopt", "from-file")
			m.audit(2*day, "adopt")
			s.audit(day, "adopt")
		}, []object.Timeline{a2}, a1},
		"a stranger creates none": {func(_, s writer) { s.backUp(a2, 3, day) }, nil, a1},
		"a stranger accepts none": {
			func(m, s writer) { m.backUp(a2, 3, day); s.accept(a2) }, []object.Timeline{a2}, a1,
		},
		"a stranger explains none": {
			func(m, s writer) { s.restoreAsB(1, 2*day); m.backUp(b1, 3, day) }, []object.Timeline{b1}, a1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			st, m1 := repotest.StoreOf(t), repotest.NewHost(t, "m1")
			m := newWriter(t, st, m1.Policy(m1))
			m.backUp(a1, 450, 20*day)
			c.events(m, newWriter(t, st, repotest.NewHost(t, "x").Policy()))
			withRoster := m1.Policy()
			withRoster.RosterKey = repotest.NewHost(t, "roster").Signer.Key()
			for _, h := range []*History{m.history(), newWriter(t, st, withRoster).history()} {
				var open []object.Timeline
				for _, b := range h.Open() {
					open = append(open, b.After.Timeline)
				}
				if !slices.Equal(open, c.open) || h.main.side.Timeline != c.main {
					t.Errorf("open %v after %v, want %v after %v", open, h.main.side.Timeline, c.open, c.main)
				}
			}
		})
	}
}

// TestHeld: the earlier history is held while the break is open and for 30 days more, also in a copy.
func TestHeld(t *testing.T) {
	policy := repotest.NewHost(t, "m1").Policy()
	m, copied := newWriter(t, repotest.StoreOf(t), policy), newWriter(t, repotest.StoreOf(t), policy)
	for _, w := range []writer{m, copied} {
		w.backUp(a1, 450, 2*day)
		w.backUp(a2, 3, day)
	}
	held := func(in time.Duration) bool {
		return slices.Contains(copied.history().Held(time.Now().Add(in)), a1)
	}
	if !held(1000 * day) {
		t.Error("not held while the break is open")
	}
	m.accept(a2)
	m.check(CopyNotes(t.Context(), m.repo, copied.repo))
	if !held(29*day) || held(31*day) {
		t.Errorf("held after 29 days: %t, after 31: %t", held(29*day), held(31*day))
	}
}

// TestHeldBetweenBreaks: a history between two open breaks is held too.
func TestHeldBetweenBreaks(t *testing.T) {
	m := newWriter(t, repotest.StoreOf(t), repotest.NewHost(t, "m1").Policy())
	m.backUp(a1, 450, 3*day)
	m.backUp(a2, 30, 2*day)
	m.backUp(a3, 2, day)
	if got := m.history().Held(time.Now()); !slices.Equal(got, []object.Timeline{a1, a2}) {
		t.Errorf("held: %v", got)
	}
}

// TestHeldAfterFile: a file, such as a salvage, may lack what the earlier backups have. Its restore is no
// break, but holds them like one.
func TestHeldAfterFile(t *testing.T) {
	for from, want := range map[object.Timeline][]object.Timeline{a1: nil, a2: {a1}} {
		m := newWriter(t, repotest.StoreOf(t), repotest.NewHost(t, "m1").Policy())
		m.backUp(a1, 450, 3*day)
		file, data := repotest.NewManifest(a2, 460, time.Now().Add(-2*day))
		file.Source = object.Source{}
		m.check(m.repo.PutData(t.Context(), file, repotest.Source(data)))
		m.check(m.repo.PutManifest(t.Context(), file))
		m.check(m.history().NoteImport(t.Context(), Import{ID: file.ID, Timeline: a2, Rank: RankSetAside}))
		m.check(m.repo.AddSuccessor(t.Context(), repo.Successor{
			ClusterID: repotest.ClusterB, Timeline: from, Revision: 450, NewRevision: 1000,
			Restored: time.Now().Add(-day),
		}))
		m.backUp(b1, 1000, time.Hour)
		h := m.history()
		now, later := h.Held(time.Now()), h.Held(time.Now().Add(30*day))
		if !slices.Equal(now, want) || len(later) > 0 || len(h.openLines()) > 0 || h.Aside(b1) {
			t.Errorf("restored from %s: held are %v, and later %v; want %v", from, now, later, want)
		}
	}
}
