package backup

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// answers asks the same random questions each time, and counts the segments that they read.
func (l *indexedLog) answers(questions int) (all []string, downloads int64) {
	ctx, random := changelog.AllowIndexes(l.t.Context()), rand.New(rand.NewPCG(1, 1))
	o := ViewOptions{Repo: l.repo, Identities: []age.Identity{l.id}, Scratch: l.t.TempDir()}
	where := point.Options{Identities: o.Identities, Catalog: must(l.repo.FoldedCatalog(ctx))}
	note := func(v any, err error) {
		if all = append(all, fmt.Sprint(v)); err != nil {
			all[len(all)-1] = fmt.Sprint(err, fail.ExitCode(err))
		}
	}
	l.downloads.Store(0)
	for i := range questions {
		line := object.Timeline{Cluster: testCluster, Cut: uint32(1 + i%len(l.last))}
		until := point.Point{Timeline: line, Revision: l.last[line] - object.Revision(random.IntN(100))}
		since := point.Point{Revision: object.Revision(random.IntN(2) * (50 + random.IntN(30)))}
		key := random.IntN(30) >> (i % 3 * 2)
		of := query.Range{Key: indexedKey(key), End: indexedKey(key + 1 + 3*random.IntN(2))}
		span, err := point.LocateSpan(ctx, l.repo, since, until, where)
		if note(of, err); err != nil {
			continue
		}
		at := must(point.Locate(ctx, l.repo, until, where))
		v := must(OpenView(ctx, at.Snapshot, o))
		for c, err := range v.History(ctx, span, of) {
			note(c, err)
		}
		for kv, err := range v.Get(ctx, at, of) {
			note(kv, err)
		}
		note(nil, v.Close())
	}
	return all, l.downloads.Load()
}

// TestIndexChangesNoAnswer: values, times and errors are the same with none, some and all of the indexes,
// and with damaged ones.
func TestIndexChangesNoAnswer(t *testing.T) {
	t.Parallel()
	const questions = 6
	var without, with int64
	seed := lab.Seed(t)
	for round := range uint64(8) {
		l := newIndexedLog(t, seed+round, 2, 20*int(round%4))
		want, n := l.answers(questions)
		without += n
		check := func(which string) (downloads int64) {
			got, downloads := l.answers(questions)
			if d := cmp.Diff(want, got); d != "" {
				t.Fatalf("round %d (-no indexes +%s):\n%s", round, which, d)
			}
			return downloads
		}
		l.random.Shuffle(len(l.indexes), reflect.Swapper(l.indexes))
		l.storeIndexes(l.indexes[:len(l.indexes)/2]...)
		check("some")
		l.storeIndexes(l.indexes[len(l.indexes)/2:]...)
		with += check("all")
		for _, x := range l.storedIndexes() {
			l.flipBit(x)
		}
		check("damaged ones")
	}
	if with > without*9/10 {
		t.Errorf("%d segments were read with the indexes, and %d without", with, without)
	}
}

func (l *indexedLog) flipBit(x object.Segment) {
	data := must(os.ReadFile(l.file(x.Key)))
	data[l.random.IntN(len(data))] ^= 1
	if err := os.WriteFile(l.file(x.Key), data, 0o600); err != nil {
		l.t.Fatal(err)
	}
}

// falseIndex names the stored segments, and says that they change only one other key.
func (l *indexedLog) falseIndex(by *repo.Repo, change func(*object.Segment, *[32]byte)) builtBy {
	var b changelog.IndexBuilder
	for _, s := range must(l.repo.Catalog(l.t.Context())).Segments {
		b.Begin(s.Timeline)
		for r := s.First; r <= s.Last; r++ {
			kv := revision.KeyValue{Key: fmt.Append(nil, "other", r), CreateRevision: int64(r), Version: 1}
			event := revision.Record{Revision: r, Value: changestest.Marshal(kv)}
			b.Add(&changelog.Record{Kind: changelog.KindEvent, Event: event})
		}
		sum := [32]byte(must(base64.RawURLEncoding.DecodeString(s.Proof))[8:])
		change(&s, &sum)
		b.End(s, sum)
	}
	return builtBy{b.Close(), by}
}

// TestFalseIndex: only the host that has signed exactly these segments can hide their changes, and a deep
// verification finds that.
func TestFalseIndex(t *testing.T) {
	t.Parallel()
	l := newIndexedLog(t, 1, 1, 0)
	want, _ := l.answers(2)
	asStored := func(*object.Segment, *[32]byte) {}
	l.storeIndexes(
		l.falseIndex(l.open(t), asStored),
		l.falseIndex(l.open(t).Trusting(repotest.NewHost(t, "stranger").Policy()), asStored),
		l.falseIndex(l.hosts[1], asStored),
		l.falseIndex(l.hosts[0], func(_ *object.Segment, sum *[32]byte) { sum[0]++ }),
		l.falseIndex(l.hosts[0], func(s *object.Segment, _ *[32]byte) { s.Size++ }))
	if got, _ := l.answers(2); !slices.Equal(got, want) {
		t.Errorf("(-no indexes +false ones):\n%s", cmp.Diff(want, got))
	}
	deep := func() *verify.Report {
		return must(verify.Run(t.Context(), verify.Options{
			Repo: l.repo, All: true, Identities: []age.Identity{l.id}, Boot: booted, Scratch: t.TempDir(),
		}))
	}
	others := l.storedIndexes()
	l.storeIndexes(l.indexes...)
	isOther := func(x object.Segment) bool { return slices.Contains(others, x) }
	l.flipBit(slices.DeleteFunc(l.storedIndexes(), isOther)[0])
	if v := deep(); !v.OK || !strings.Contains(fmt.Sprint(v.Changes[0].Notes), "searches there are slower") {
		t.Errorf("with a damaged index: %+v", v)
	}
	l.storeIndexes(l.falseIndex(l.hosts[0], asStored))
	if v := deep(); v.OK || !v.Changes[0].OK || len(v.Problems()) != 1 ||
		!strings.Contains(v.Problems()[0], ".idx.") {
		t.Errorf("with a false index: %+v", v)
	}
}

// TestIndexesInJobs: a restore reads every segment, a copy gets no index, and an index goes with the last of
// its segments.
func TestIndexesInJobs(t *testing.T) {
	t.Parallel()
	l := newIndexedLog(t, 1, 1, 0)
	l.storeIndexes(l.indexes...)
	o := point.Options{Identities: []age.Identity{l.id}}
	at := must(point.Locate(t.Context(), l.repo, point.Point{}, o))
	l.downloads.Store(0)
	must(at.Materialise(changelog.AllowIndexes(t.Context()), point.MaterialiseOptions{Path: t.TempDir() + "/db"}))
	if n := l.downloads.Load(); n < indexedSegments {
		t.Errorf("a restore has read %d of %d segments", n, indexedSegments)
	}
	second := newRig(t)
	if err := os.RemoveAll(second.file("")); err != nil {
		t.Fatal(err)
	}
	copied := must(Copy(t.Context(), CopyOptions{From: l.repo, To: second.open(t).Trusting(l.repo.Trust())}))
	if !copied.OK || strings.Contains(fmt.Sprint(second.objects(t)), ".idx.") {
		t.Errorf("the copy has %v: %+v", second.objects(t), copied)
	}
	if c := must(l.repo.Catalog(t.Context())); c.StrangeCount > 0 || len(c.Segments) != indexedSegments {
		t.Errorf("%d segments, and the foreign objects %v", len(c.Segments), c.Strange)
	}
	middle := l.indexes[1].Name.First + 10
	content, info := snapshotFile(t, int(middle))
	l.add(t, content, info, time.Now(), true)
	for _, isDry := range []bool{true, false, false} {
		must(Prune(t.Context(), PruneOptions{
			Repo: l.repo, Host: "h", AllowUnverified: "a test", Policy: retention.Policy{Last: 1}, DryRun: isDry,
		}))
		left := l.storedIndexes()
		if isDry != (len(left) == 3) || !isDry && (len(left) != 2 || left[0].Last < middle) {
			t.Errorf("dry run: %v; the indexes %+v are left", isDry, left)
		}
	}
}
