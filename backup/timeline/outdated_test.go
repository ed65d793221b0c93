package timeline

import (
	"math/rand/v2"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

func (w writer) storeSegment(t object.Timeline, first, last object.Revision, ago time.Duration) {
	end := FactRecord.Of(last, 7)
	key := object.SegmentKey(t, first, last, NewSegmentID(time.Now().Add(-ago), end, end, -1), false)
	repotest.PutRaw(w, w.repo.Store(), key, make([]byte, 200))
}

// record stores a segment that was closed at some time, and a mark that confirms it as of another.
func (w writer) record(t object.Timeline, rev object.Revision, closed, confirmed time.Duration) {
	w.storeSegment(t, rev, rev, closed)
	w.check(w.repo.Marks().PutRecorded(w.Context(),
		coord.Recorded{Timeline: t, Highest: rev, Through: rev, Time: time.Now().Add(-confirmed)}))
}

// TestOutdatedRestore draws what the old cluster does around the record of a restore. The restored cluster
// is a break, before its first backup and after it, exactly if the old one has stored a later write.
func TestOutdatedRestore(t *testing.T) {
	seed := lab.Seed(t)
	for i := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, i))
		m, rev, ago := newWriter(t, repotest.StoreOf(t), nil), object.Revision(450), day
		m.backUp(a1, rev, ago)
		var life []object.Revision
		// live reports whether the old cluster was written to.
		live := func() (hasWritten bool) {
			for range random.IntN(3) {
				ago -= time.Minute
				switch random.IntN(3) {
				case 0:
					rev, hasWritten = rev+1, true
					m.backUp(a1, rev, ago)
				case 1:
					rev, hasWritten = rev+1, true
					m.record(a1, rev, ago, ago)
				default:
					m.backUp(a1, rev, ago)
				}
				life = append(life, rev)
			}
			ago -= time.Minute
			return hasWritten
		}
		live()
		m.restoreAsB(1000, ago)
		isOutdated := live()
		if random.IntN(3) == 0 { // as a plan does after its fence; the last segment comes later
			m.check(putNote(m.Context(), m.repo, notesPrefix+b1.Cluster.String()+restoreSuffix, restoreKind,
				restoreNote{Cluster: b1.Cluster, Revision: 1000, At: time.Now().Add(-ago)}))
			m.record(a1, rev+1, ago-10*time.Second, ago+time.Second)
			isOutdated = false
		}
		h, running := m.history(), Cluster{ID: b1.Cluster, Revision: 1001}
		_, isBreak := h.Compare(running)
		continues := h.Judge(running).Relation == RelationContinues
		m.backUpAs(b1, 1001, time.Hour)
		m.backUp(a1, rev+5, time.Minute) // after the first backup, this changes no verdict
		if isBreak != isOutdated || continues == isOutdated || m.history().Aside(b1) != isOutdated {
			t.Fatalf("life %d %v: outdated: %v; a break: %v; continues: %v; aside: %v", i, life, isOutdated, isBreak,
				continues, m.history().Aside(b1))
		}
	}
}

// TestAdmittedStaysAdmitted: 0.7.0 has stored the first backup of an outdated restore without a cause.
func TestAdmittedStaysAdmitted(t *testing.T) {
	m := newWriter(t, repotest.StoreOf(t), nil)
	m.backUp(a1, 450, 5*day)
	m.restoreAsB(1000, 4*day)
	m.backUp(a1, 460, 3*day)
	m.backUp(b1, 1001, 2*day)
	if got, _ := m.history().Default(); got != b1 || len(m.history().Open()) > 0 {
		t.Errorf("the default is %s; open: %v", got, m.history().Open())
	}
}

// TestBehindTheLog: a mark lags by up to a minute, and a cluster that lacks a stored segment is a break.
func TestBehindTheLog(t *testing.T) {
	m := newWriter(t, repotest.StoreOf(t), nil)
	m.backUp(a1, 450, day)
	m.storeSegment(a1, 451, 490, time.Second)
	for rev, want := range map[object.Revision]bool{460: true, 490: false} {
		if _, got := m.history().Compare(Cluster{ID: a1.Cluster, Revision: rev}); got != want {
			t.Errorf("at revision %d, a break: %v", rev, got)
		}
	}
}
