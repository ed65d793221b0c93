package timeline

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// restored returns a store in which b1 has replaced a1. b1 began at revision 1000, and has some writes.
func restored(t *testing.T, writes object.Revision) writer {
	m1 := repotest.NewHost(t, "m1")
	m := newWriter(t, repotest.StoreOf(t), m1.Policy(m1))
	m.backUp(a1, 450, 5*day)
	m.restoreAsB(1000, 4*day)
	m.backUp(b1, 1000+writes, 3*day)
	return m
}

// backUpAs stores a snapshot as a writer does: on the next timeline, if the cluster must not continue its
// own.
func (w writer) backUpAs(t object.Timeline, rev object.Revision, ago time.Duration) object.Timeline {
	h := w.history()
	cause := h.Returned(t)
	if cause != "" {
		t.Cut++
	}
	w.check(h.NoteOrigin(w.Context(), t, Cluster{ID: t.Cluster, Revision: rev}, cause, false))
	w.backUp(t, rev, ago)
	return t
}

// TestReturned: only a person gives up the writes of a restored cluster.
func TestReturned(t *testing.T) {
	mark := func(m writer) {
		m.check(m.repo.Marks().PutRecorded(m.Context(),
			coord.Recorded{Timeline: b1, Highest: 1001, Through: 1001, Time: time.Now().Add(-2 * day)}))
	}
	for name, c := range map[string]struct {
		writes  object.Revision
		then    func(writer)
		isBreak bool
	}{
		"a write in a snapshot": {1, func(writer) {}, true},
		"a write in the log":    {0, mark, true},
		"no write":              {0, func(writer) {}, false},
		"a rollback":            {1, func(m writer) { m.check(NoteRollback(m.Context(), m.repo, b1.Cluster)) }, false},
		"accepted":              {1, func(m writer) { m.accept(a1) }, false},
		"a snapshot of 0.6.0":   {1, func(m writer) { m.backUp(a1, 455, 2*day) }, false},
		"a stranger's rollback": {1, func(m writer) {
			stranger := newWriter(m.T, m.store, repotest.NewHost(m.T, "x").Policy())
			m.check(NoteRollback(m.Context(), stranger.repo, b1.Cluster))
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := restored(t, c.writes)
			c.then(m)
			if _, got := m.history().Compare(Cluster{ID: a1.Cluster, Revision: 460}); got != c.isBreak {
				t.Errorf("a break before the snapshot: %v", got)
			}
			m.backUpAs(a1, 460, day)
			h, want := m.history(), a1
			if c.isBreak {
				want = b1
			}
			if got, _ := h.Default(); got != want || (len(h.Open()) > 0) != c.isBreak {
				t.Errorf("the default is %s, want %s; open: %v", got, want, h.Open())
			}
		})
	}
}

// TestRepeatedAfterRollback: the same plan makes the same cluster ID again, which the rollback does not end.
func TestRepeatedAfterRollback(t *testing.T) {
	m := newWriter(t, repotest.StoreOf(t), repotest.NewHost(t, "m1").Policy())
	m.backUp(a1, 450, day)
	m.restoreAsB(1000, time.Hour)
	m.check(NoteRollback(t.Context(), m.repo, b1.Cluster))
	m.backUp(b1, 1001, -time.Second)
	if got, _ := m.history().Default(); got != b1 {
		t.Errorf("the default is %s", got)
	}
}

// TestRollbackBeforeAnyChange: a recorder has only begun the timeline of the restored cluster.
func TestRollbackBeforeAnyChange(t *testing.T) {
	m := newWriter(t, repotest.StoreOf(t), repotest.NewHost(t, "m1").Policy())
	m.backUp(a1, 450, day)
	m.check(NoteRestore(t.Context(), m.repo, b1.Cluster, 1000))
	m.check(m.repo.Marks().PutRecorded(t.Context(), coord.Recorded{Timeline: b1, From: 1000, Highest: 1000}))
	m.check(NoteRollback(t.Context(), m.repo, b1.Cluster))
	m.backUp(a1, 460, -time.Minute)
	if open := m.history().Open(); len(open) > 0 {
		t.Errorf("breaks: %+v", open)
	}
}

func TestJudge(t *testing.T) {
	a, b, c := a1.Cluster.String(), b1.Cluster.String(), object.ClusterID(0xc).String()
	before, since := time.Now().Add(-4*day), time.Now().Add(-day)
	continues, other := ClusterVerdict{Relation: RelationContinues}, ClusterVerdict{Relation: RelationOther}
	replaced, returned := ClusterVerdict{RelationReplaced, b}, ClusterVerdict{RelationOther, b}
	rehearse := func(m writer) { m.check(NoteRestore(m.Context(), m.repo, 0xc, 9000)) }
	pruneA := func(m writer) {
		for info, err := range m.repo.Store().List(m.Context(), a1.String()+"/", "") {
			m.check(err)
			m.check(m.repo.Store().Delete(m.Context(), info.Key))
		}
	}
	foreign := func(m writer) { m.backUp(object.Timeline{Cluster: 0xc, Cut: 1}, 7, day) }
	for name, x := range map[string]struct {
		then func(writer)
		data ClusterData
		want ClusterVerdict
	}{
		"no ID":                        {nil, ClusterData{Revision: 5}, ClusterVerdict{}},
		"the current cluster":          {nil, ClusterData{Cluster: b, Revision: 2000, Written: since}, continues},
		"its ID, begun anew":           {nil, ClusterData{Cluster: b, Founded: since}, other},
		"the earlier one":              {nil, ClusterData{Cluster: a, Revision: 470, Written: before, Founded: before}, replaced},
		"restarted without a write":    {nil, ClusterData{Cluster: a, Revision: 450, Written: since}, replaced},
		"written to after the restore": {nil, ClusterData{Cluster: a, Revision: 451, Written: since}, returned},
		"its ID, set up anew":          {nil, ClusterData{Cluster: a, Revision: 5, Founded: since}, returned},
		"backed up behind a break":     {func(m writer) { m.backUpAs(a1, 460, day) }, ClusterData{Cluster: a}, returned},
		"its backups are pruned":       {pruneA, ClusterData{Cluster: a, Revision: 450, Written: before}, replaced},
		"never stored":                 {nil, ClusterData{Cluster: c, Revision: 5, Written: since}, other},
		"never stored, and older":      {nil, ClusterData{Cluster: c, Written: before}, returned},
		"a restore without a backup":   {rehearse, ClusterData{Cluster: c, Revision: 9000}, continues},
		"the ID of that, empty":        {rehearse, ClusterData{Cluster: c, Revision: 8999}, other},
		"a rehearsal replaces nothing": {rehearse, ClusterData{Cluster: b}, continues},
		"after a break":                {foreign, ClusterData{Cluster: c}, other},
		"before that break":            {foreign, ClusterData{Cluster: b}, ClusterVerdict{RelationContinues, c}},
	} {
		t.Run(name, func(t *testing.T) {
			m := restored(t, 1)
			if x.then != nil {
				x.then(m)
			}
			if got := m.history().Clusters().Judge(x.data); got != x.want {
				t.Errorf("got %+v, want %+v", got, x.want)
			}
			if got := Clusters(nil).Judge(x.data); got != (ClusterVerdict{}) {
				t.Errorf("without a store: %+v", got)
			}
		})
	}
}

// TestUntrustedForbidsNoStart: until keys are pinned, anybody's backup counts, but keeps no member waiting.
func TestUntrustedForbidsNoStart(t *testing.T) {
	m := newWriter(t, repotest.StoreOf(t), repotest.NewHost(t, "m1").Policy())
	stranger := newWriter(t, m.store, repotest.NewHost(t, "x").Policy())
	m.backUp(a1, 450, 5*day)
	stranger.restoreAsB(1000, 4*day)
	stranger.backUp(b1, 1001, 3*day)
	if got := m.history().Judge(Cluster{ID: a1.Cluster}); got.Successor != "" {
		t.Errorf("got %+v", got)
	}
}

// TestBeganAnew: a cluster that has outgrown the stored revision still began after the backup.
func TestBeganAnew(t *testing.T) {
	m := newWriter(t, repotest.StoreOf(t), repotest.NewHost(t, "m1").Policy())
	m.backUp(a1, 450, 30*time.Second)
	stored := time.Now()
	isBreak := func(host string, after time.Duration) bool {
		founded := stored.Add(after)
		b, found := m.history().Compare(Cluster{ID: a1.Cluster, Revision: 900, Host: host, Founded: founded})
		return found && strings.Contains(b.Cause, "began empty")
	}
	got := []bool{
		isBreak("m1", -20*time.Second), isBreak("m1", 0), // the first follows the backup's date only
		isBreak("m2", 0), isBreak("m2", 2*time.Minute),
	}
	m.accept(a1)
	got = append(got, isBreak("m1", 0))
	if !slices.Equal(got, []bool{false, true, false, true, false}) {
		t.Errorf("got %v", got)
	}
}

// TestNoWriteIsGivenUpUnasked plays lives in which the disks of two clusters take turns. Without a person,
// the default never leaves a cluster that has stored a write of its own.
func TestNoWriteIsGivenUpUnasked(t *testing.T) {
	seed := lab.Seed(t)
	for i := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, i))
		writes := object.Revision(random.IntN(2))
		m, ago := restored(t, writes), 2*day
		lines, revisions := []object.Timeline{a1, b1}, []object.Revision{450, 1000 + writes}
		for range 4 {
			before, _ := m.history().Default()
			runs := random.IntN(2)
			revisions[runs]++ // a client keeps writing
			ago -= time.Hour
			hadWrites := before != b1 || revisions[1] > 1000
			lines[runs] = m.backUpAs(lines[runs], revisions[runs], ago)
			h := m.history()
			after, _ := h.Default()
			isGreen := len(h.Open()) == 0
			if hadWrites && after != before || isGreen && after != lines[runs] {
				t.Fatalf("life %d: after a backup of %s, the default goes from %s to %s", i, lines[runs], before, after)
			}
		}
	}
}

// TestMisdated: a date after the first backup is wrong only for data that proves to continue the backups.
func TestMisdated(t *testing.T) {
	m := newWriter(t, repotest.StoreOf(t), nil)
	m.backUp(a1, 450, time.Hour)
	h, later := m.history(), time.Now().Add(8*time.Hour)
	ahead := ClusterData{Cluster: a1.Cluster.String(), Founded: later}
	for _, answer := range []Answer{Same, Different, CannotTell} {
		compare := func(Past) (Verdict, error) { return Verdict{Answer: answer}, nil }
		if got := h.IsMisdated(t.Context(), ahead, compare); got != (answer == Same) {
			t.Errorf("got %v for data that compares as %v", got, answer)
		}
		if h.IsMisdated(t.Context(), ClusterData{Cluster: b1.Cluster.String(), Founded: later}, compare) {
			t.Error("another cluster continues the backups")
		}
	}
}
