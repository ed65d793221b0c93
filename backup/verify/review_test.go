package verify

import (
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

var line = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}

// A rig is a repository in which the objects of revision n arrive in hour n.
type rig struct {
	*testing.T
	store    store.Store
	dir      string
	host     repotest.Host
	old, own *repo.Repo // without a key, and as host
}

func newRig(t *testing.T) *rig {
	g := &rig{T: t, host: repotest.NewHost(t, "m1")}
	g.store, g.dir = repotest.FileStore(t)
	g.old, g.own = g.openAs(nil), g.openAs(g.host.Policy())
	return g
}

func (g *rig) check(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

func (g *rig) openAs(p *trust.Policy) *repo.Repo {
	r, err := repo.Open(g.Context(), g.store, "main")
	g.check(err)
	return r.Trusting(p)
}

func hourOf(rev object.Revision) time.Time { return repotest.Day.Add(time.Duration(rev) * time.Hour) }

func (g *rig) arrive(key string, rev object.Revision) {
	g.check(os.Chtimes(g.dir+"/main/"+key, hourOf(rev), hourOf(rev)))
}

func (g *rig) putBackup(r *repo.Repo, rev object.Revision) (m *object.Manifest, key string) {
	m = repotest.TakeBackup(g, r, line, rev, repotest.Day.Add(time.Duration(rev)*time.Second))
	key = object.ManifestKey(line, rev, m.ID)
	g.arrive(key, rev)
	return m, key
}

func (g *rig) putSegment(r *repo.Repo, rev object.Revision) object.Segment {
	key := object.SegmentKey(line, rev, rev, object.NewSnapshotID(repotest.Day), true)
	g.check(r.PutSegment(g.Context(), object.Segment{Key: key}, repotest.Source(make([]byte, 100))))
	c, err := r.Catalog(g.Context())
	g.check(err)
	s := c.Segments[len(c.Segments)-1]
	g.arrive(s.Key, rev)
	return s
}

// expectReview expects the results of the backups, and then those of the segments.
func (g *rig) expectReview(want ...ReviewResult) *Review {
	g.Helper()
	v, err := ReviewUnsigned(g.Context(), g.own, nil, nil)
	g.check(err)
	var got []ReviewResult
	for _, it := range slices.Concat(v.Backups, v.Segments) {
		got = append(got, it.Result)
	}
	if !slices.Equal(got, want) {
		g.Fatalf("results %v, want %v: %+v", got, want, v)
	}
	return v
}

// expectStates expects the states of the backups, and then those of the segments.
func (g *rig) expectStates(r *repo.Repo, want ...trust.State) {
	g.Helper()
	c, err := r.FoldedCatalog(g.Context())
	g.check(err)
	var got []trust.State
	for _, e := range c.Backups() {
		m, err := r.Inspect(g.Context(), e)
		g.check(err)
		got = append(got, m.Signed.State)
	}
	for _, s := range c.Segments {
		got = append(got, r.JudgeSegment(s).State)
	}
	if !slices.Equal(got, want) || c.StrangeCount > 0 {
		g.Errorf("states %v, want %v; strange objects: %v", got, want, c.Strange)
	}
}

// TestReviewLeavesOut checks that arrival counts and not the date in a name, also after the first signed
// object is pruned.
func TestReviewLeavesOut(t *testing.T) {
	for name, sign := range map[string]func(*rig, *repo.Repo) string{
		"backup":  func(g *rig, r *repo.Repo) string { _, key := g.putBackup(r, 4); return key },
		"segment": func(g *rig, r *repo.Repo) string { return g.putSegment(r, 4).Key },
	} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t)
			g.putBackup(g.old, 1)
			damaged, _ := g.putBackup(g.old, 2)
			repotest.PutRaw(t, g.old.Store(), damaged.Object.Key, make([]byte, damaged.Object.Size))
			g.putSegment(g.old, 3)
			first := sign(g, g.openAs(repotest.NewHost(t, "m2").Policy()))
			g.putBackup(g.old, 5)
			g.putSegment(g.old, 6)
			review := g.expectReview(ReviewIntact, ReviewDamaged, ReviewLate, ReviewIntact, ReviewLate)
			g.check(review.Adopt(t.Context()))
			g.check(os.Remove(g.dir + "/main/" + first))
			g.expectReview(ReviewDamaged, ReviewLate, ReviewLate)
			g.expectStates(g.own, trust.Trusted, trust.Unsigned, trust.Unsigned, trust.Trusted,
				trust.Unsigned)
		})
	}
}

// TestOnlyReviewedBytes replaces objects while the question is open. Only the lock of a manifest may differ.
func TestOnlyReviewedBytes(t *testing.T) {
	g := newRig(t)
	locked, lockedKey := g.putBackup(g.old, 1)
	changed, changedKey := g.putBackup(g.old, 2)
	s := g.putSegment(g.old, 3)
	v := g.expectReview(ReviewIntact, ReviewIntact, ReviewIntact)
	locked.RetainUntil = repotest.Day
	changed.Object.SHA256[0]++
	for key, m := range map[string]*object.Manifest{lockedKey: locked, changedKey: changed} {
		doc, err := object.EncodeManifest(m)
		g.check(err)
		repotest.PutRaw(t, g.old.Store(), key, doc)
	}
	repotest.PutRaw(t, g.old.Store(), s.Key, append(make([]byte, s.Size-1), 1))
	g.check(v.Adopt(t.Context()))
	g.expectStates(g.own, trust.Trusted, trust.Forged, trust.Trusted)
	for _, when := range []string{"adopted", "after the adoption was deleted"} {
		_, err := HashSegment(t.Context(), g.own, s, io.Discard)
		if !errors.Is(err, object.ErrDamaged) {
			t.Errorf("the replaced segment, %s: %v", when, err)
		}
		g.check(os.RemoveAll(g.dir + "/main/" + repo.AdoptionPrefix))
		g.expectStates(g.own, trust.Unsigned, trust.Unsigned, trust.Unsigned)
	}
}

// TestWhoseAdoptionCounts changes the pins of a reader that keeps running, as a daemon does.
func TestWhoseAdoptionCounts(t *testing.T) {
	g := newRig(t)
	g.putBackup(g.old, 1)
	g.putSegment(g.old, 2)
	garbage := string(repo.AdoptedSegments) + string(object.NewSnapshotID(repotest.Day)) + ".json"
	repotest.PutRaw(t, g.old.Store(), garbage, []byte("garbage"))
	g.check(g.expectReview(ReviewIntact, ReviewIntact).Adopt(t.Context()))

	reader := g.openAs(repotest.NewHost(t, "m2").Policy())
	ring := reader.Trust().Ring
	g.expectStates(reader, trust.Unsigned, trust.Unsigned)
	ring.Add(g.host.Pin(), trust.Verifier)
	g.expectStates(reader, trust.Unsigned, trust.Unsigned)
	ring.Add(g.host.Pin(), trust.Host)
	g.expectStates(reader, trust.Trusted, trust.Trusted)
	ring.Revoke(g.host.Pin().Key, time.Now().Add(-time.Hour))
	g.expectStates(reader, trust.Unsigned, trust.Unsigned)
}

// TestReviewLongLog adopts more segments than fit into one document.
func TestReviewLongLog(t *testing.T) {
	g := newRig(t)
	all, id := make([]repo.AdoptedObject, 21_000), object.NewSnapshotID(repotest.Day)
	for i := range all {
		rev := object.Revision(i + 1)
		all[i] = repo.AdoptedObject{
			Key: object.SegmentKey(line, rev, rev, id, true), SHA256: [32]byte{byte(i)},
		}
	}
	g.check(repo.AdoptedSegments.Sign(t.Context(), g.own.Documents(), all, time.Time{}))
	index := repo.NewAdoptionIndex(g.own.Documents(), repo.AdoptedSegments)
	g.check(index.Load(t.Context()))
	for _, o := range all {
		if by, sum := index.Find(o.Key); by.State != trust.Trusted || sum != o.SHA256 {
			t.Fatalf("%s: %v, %s", o.Key, by, sum)
		}
	}
}
