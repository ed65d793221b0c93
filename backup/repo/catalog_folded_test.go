package repo

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// putNames writes n segments that follow each other from a revision on, and returns the next revision. They
// are sparse files of zeros.
func putNames(t *testing.T, by *Repo, dir string, n int, first, span object.Revision, size int64,
) object.Revision {
	t.Helper()
	for ; n > 0; n, first = n-1, first+span {
		at := repotest.Day.Add(time.Duration(min(first, 1e6-object.Revision(n))) * time.Millisecond)
		line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
		key := object.SegmentKey(line, first, first+span-1, object.NewSnapshotID(at), false)
		s, err := signSegment(by.docs, object.Segment{Key: key}, [32]byte{1})
		path := filepath.Join(dir, "main", s.Key)
		for _, step := range []func() error{
			func() error { return os.MkdirAll(filepath.Dir(path), 0o700) },
			func() error { return os.WriteFile(path, nil, 0o600) },
			func() error { return os.Truncate(path, size) },
		} {
			if err == nil {
				err = step()
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return first
}

// foldedLikeJudged returns the folded catalog, after checking that it unfolds to the judged one.
func foldedLikeJudged(t *testing.T, r *Repo) *Catalog {
	t.Helper()
	want, err := r.JudgedCatalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c, err := r.FoldedCatalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	all, err := Unfold(t.Context(), r, c.Segments, func(object.Segment) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want.Segments, all) + cmp.Diff(want.Implausible, c.Implausible); d != "" {
		t.Errorf("-judged +unfolded:\n%s", d)
	}
	return c
}

// TestFoldedCatalog checks that a fold has one trusted signer and only plausible members.
func TestFoldedCatalog(t *testing.T) {
	st, dir := repotest.FileStore(t)
	m1, m2 := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2")
	first, second := openAs(t, st, "main", m1.Policy()), openAs(t, st, "main", m2.Policy())
	next := putNames(t, first, dir, 30, 2, 1, 100)
	next = putNames(t, second, dir, 40, next, 1, 100)
	next = putNames(t, openAs(t, st, "main", repotest.NewHost(t, "stranger").Policy()), dir, 20, next, 1, 100)
	next = putNames(t, first, dir, 20, next, 1, 100)
	next = putNames(t, first, dir, 1, next, 101, 100) // too small for its revisions
	next = putNames(t, first, dir, 20, next, 1, 100)
	reader := openAs(t, st, "main", repotest.NewHost(t, "here").Policy(m1, m2))
	c := foldedLikeJudged(t, reader)
	var counts []int
	for _, s := range c.Segments {
		if s.Fold != nil && reader.JudgeSegment(s).State == trust.Trusted {
			counts = append(counts, CountSegments(s))
		}
	}
	if d := cmp.Diff([]int{28, 38, 18, 18}, counts); d != "" || len(c.Segments) != 4*3+20 {
		t.Errorf("%d segments; members of folds:\n%s", len(c.Segments), d)
	}
	// Each of these is plausible after the one before, but their fold is not.
	putNames(t, first, dir, 20, next, 1<<30, 1<<30)
	foldedLikeJudged(t, reader)
}

// TestLeapDuringFold: an object that was stored between the members of a fold is compared with them.
func TestLeapDuringFold(t *testing.T) {
	st, dir := repotest.FileStore(t)
	r := openRepo(t, st)
	put := func(rev object.Revision, at time.Time) {
		key := object.SegmentKey(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, rev, rev,
			object.NewSnapshotID(at), false)
		repotest.PutRaw(t, r.Store(), key, []byte{0})
		if err := os.Chtimes(filepath.Join(dir, "main", key), at, at); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 20 {
		put(object.Revision(2+i), repotest.Day.Add(time.Duration(i)*time.Minute))
	}
	put(revisionJump+300*revisionsPerSecond, repotest.Day.Add(10*time.Minute+time.Second))
	if c := foldedLikeJudged(t, r); c.ImplausibleCount != 1 {
		t.Errorf("%d implausible objects", c.ImplausibleCount)
	}
}

// TestPastInFold checks that forged neighbours cannot hide the trusted segments of a later timeline.
func TestPastInFold(t *testing.T) {
	st, dir := repotest.FileStore(t)
	m1 := repotest.NewHost(t, "m1")
	forger := openAs(t, st, "main", repotest.NewHost(t, "stranger").Policy())
	next := putNames(t, forger, dir, 1, 2, 1, 100)
	next = putNames(t, openAs(t, st, "main", m1.Policy()), dir, 20, next, 1, 100)
	putNames(t, forger, dir, 1, next, 1, 100)
	reader := openAs(t, st, "main", repotest.NewHost(t, "here").Policy(m1))
	c, err := BackupCatalog(t.Context(), reader)
	if err != nil || len(c.Segments) != 3 {
		t.Fatalf("%+v, %v", c, err)
	}
	past, err := ReadPast(t.Context(), reader, c, repotest.ClusterA)
	if err != nil || past.Catalog.CutOf(repotest.ClusterA) != 1 || len(past.Catalog.Segments) != 20 {
		t.Fatalf("%+v, %v", past, err)
	}
	if err := os.Remove(filepath.Join(dir, "main", past.Catalog.Segments[5].Key)); err != nil {
		t.Fatal(err)
	}
	past, err = ReadPast(t.Context(), reader, c, repotest.ClusterA)
	if err != nil || len(past.Catalog.Segments) != 19 {
		t.Errorf("after a change of the fold: %+v, %v", past, err)
	}
}

// TestUnfoldInS3 checks that real servers list a part of a directory, from a key on, as a fold needs it.
func TestUnfoldInS3(t *testing.T) {
	lab.System(t)
	for name, o := range map[string]lab.S3Options{"versitygw": {}, "MinIO": {MinIO: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			st, err := store.Open(t.Context(), lab.StartS3(t, o).StoreConfig())
			if err != nil {
				t.Fatal(err)
			}
			r := openRepo(t, st)
			line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
			for rev := object.Revision(240); rev < 280; rev++ {
				id := object.NewSnapshotID(repotest.Day.Add(time.Duration(rev) * time.Second))
				if rev != 260 {
					repotest.PutRaw(t, r.Store(), object.SegmentKey(line, rev, rev, id, false), []byte{0})
				}
			}
			if c := foldedLikeJudged(t, r); len(c.Segments) != 2*3 {
				t.Errorf("%d entries", len(c.Segments))
			}
		})
	}
}

// TestFoldedSize checks that a batch of segments leaves three entries.
func TestFoldedSize(t *testing.T) {
	st, dir := repotest.FileStore(t)
	r := openRepo(t, st)
	putNames(t, r, dir, 3*FoldBatchSize, 2, 1, 100)
	c, err := r.FoldedCatalog(t.Context())
	if err != nil || len(c.Segments) != 9 || CountSegments(c.Segments...) != 3*FoldBatchSize {
		t.Errorf("%d entries for %d segments, %v", len(c.Segments), CountSegments(c.Segments...), err)
	}
}

// TestJudgedCatalog checks that the verdicts on segments are the same during the listing and later.
func TestJudgedCatalog(t *testing.T) {
	st, dir := repotest.FileStore(t)
	m1 := repotest.NewHost(t, "m1")
	writer := openAs(t, st, "main", m1.Policy())
	directory := ""
	for i := range object.Revision(FoldBatchSize + 100) {
		s := object.Segment{
			Timeline: object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, First: i + 2, Last: i + 2,
			ID: object.NewSnapshotID(repotest.Day),
		}
		s.Key = object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, false)
		signed, err := signSegment(writer.docs, s, [32]byte{1})
		if err != nil {
			t.Fatal(err)
		}
		switch i % 3 {
		case 1: // unsigned
			signed.Key = s.Key
		case 2: // the proof of another segment
			s.Last++
			signed.Key = object.WithProof(object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, false),
				signed.Proof)
		}
		path := filepath.Join(dir, "main", signed.Key)
		if directory == "" {
			directory = filepath.Dir(path)
			if err := os.MkdirAll(directory, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	reader := openAs(t, st, "main", repotest.NewHost(t, "here").Policy(m1))
	c, err := reader.JudgedCatalog(t.Context())
	if err != nil || len(c.Segments) != FoldBatchSize+100 {
		t.Fatalf("%d segments, %v", len(c.Segments), err)
	}
	ahead := 0
	for i, s := range c.Segments {
		want := []trust.State{trust.Trusted, trust.Unsigned, trust.Forged}[i%3]
		if s.Judged != nil {
			ahead++
		}
		if got := reader.JudgeSegment(s); got.State != want {
			t.Fatalf("%s: %v, want %v", s.Key, got, want)
		}
	}
	if ahead != len(c.Segments) {
		t.Errorf("%d segments were checked during the listing, want %d", ahead, len(c.Segments))
	}
}
