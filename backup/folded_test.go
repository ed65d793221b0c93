package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// longLog is a repository with 40 segments a day, each day of which makes a fold. Segment i has the revisions
// 2i+2 and 2i+3. The first snapshot is in the second fold, after orphans.
type longLog struct {
	*rig
	began    time.Time
	segments []object.Segment
}

const (
	longLogSegments = 280
	longLogFirst    = 100 // the first snapshot
	longLogLast     = 2*longLogSegments + 1
	longLogStep     = 18 * time.Minute // per revision
)

func newLongLog(t *testing.T, snapshots ...int) *longLog {
	t.Helper()
	return newLogCompactedAt(t, longLogFirst-5, snapshots...)
}

// newLogCompactedAt makes manifests that claim a compaction. They pass a verification only with 0.
func newLogCompactedAt(t *testing.T, compact object.Revision, snapshots ...int) *longLog {
	t.Helper()
	l := &longLog{rig: newRig(t), began: time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -9)}
	for _, rev := range append(snapshots, longLogFirst) {
		content, info := snapshotFile(t, rev-1)
		if compact > 0 {
			info.CompactRevision = compact
		}
		l.add(t, content, info, l.timeOf(info.Revision), false)
	}
	for i := range object.Revision(longLogSegments) {
		l.segments = append(l.segments, l.record(t, 2*i+2, 2*i+3, "plain"))
	}
	return l
}

func (l *longLog) timeOf(rev object.Revision) time.Time {
	return l.began.Add(time.Duration(rev) * longLogStep)
}

// record stores a segment. With the value "plain", it has what snapshotFile writes.
func (l *longLog) record(t *testing.T, first, last object.Revision, value string) object.Segment {
	t.Helper()
	var events []revision.Record
	for rev := int64(first); rev <= int64(last); rev++ {
		kv := revision.KeyValue{
			Key: fmt.Appendf(nil, "/registry/pods/default/pod-%04d", rev-2), Version: 1,
			Value: fmt.Appendf(nil, "%s-value-%04d", value, rev-2), CreateRevision: rev, ModRevision: rev,
		}
		events = append(events,
			revision.Record{Revision: object.Revision(rev), Value: changestest.Marshal(kv)})
	}
	return l.addSegment(t, changelog.Header{
		ClusterID: testCluster, Timeline: object.Timeline{Cluster: testCluster, Cut: 1}, First: first,
		Last: last, EtcdVersion: "3.7.3", Host: "h", Steward: "test", Created: l.timeOf(last),
	}, events, nil, false, l.timeOf(last))
}

func (l *longLog) folded(t *testing.T) *repo.Catalog {
	t.Helper()
	c, err := l.repo.FoldedCatalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// damage overwrites a segment, and keeps what a listing shows of it.
func (l *longLog) damage(t *testing.T, s object.Segment) {
	t.Helper()
	st, err := os.Stat(l.file(s.Key))
	if err == nil {
		err = errors.Join(os.WriteFile(l.file(s.Key), make([]byte, st.Size()), 0o600),
			os.Chtimes(l.file(s.Key), st.ModTime(), st.ModTime()))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// outcome describes all that a caller learns about a point, and with rebuild also about its database.
func (l *longLog) outcome(t *testing.T, c *repo.Catalog, p point.Point, rebuild bool) []any {
	t.Helper()
	problem := func(err error) string { return fmt.Sprint(err, fail.ExitCode(err), fail.AdviceOf(err)) }
	at, err := point.Locate(t.Context(), l.repo, p, point.Options{Catalog: c})
	if err != nil {
		return []any{problem(err)}
	}
	out := []any{at.Resolved(), at.Top, at.Through()}
	if n := len(at.Segments); n > 0 {
		out = append(out, at.Segments[0].Key, at.Segments[n-1].Key)
	}
	if rebuild {
		path := filepath.Join(t.TempDir(), "db")
		out = append(out, problem(at.Settle(t.Context())))
		res, err := at.Materialise(t.Context(), point.MaterialiseOptions{Path: path})
		if out = append(out, problem(err), at.Notes); err != nil {
			return out
		}
		out = append(out, point.RebuiltFrom(res))
	}
	objects, err := at.Objects(t.Context())
	return append(out, objects, problem(err), len(at.Segments))
}

// TestFoldedLikePlain checks that folds change no listing, restore point, note or error.
func TestFoldedLikePlain(t *testing.T) {
	lab.System(t)
	t.Parallel()
	for name, change := range map[string]func(*testing.T, *longLog, object.Segment){
		"whole":       func(*testing.T, *longLog, object.Segment) {},
		"gap":         func(t *testing.T, l *longLog, s object.Segment) { _ = os.Remove(l.file(s.Key)) },
		"damaged":     func(t *testing.T, l *longLog, s object.Segment) { l.damage(t, s) },
		"damaged end": func(t *testing.T, l *longLog, _ object.Segment) { l.damage(t, l.segments[275]) },
		"overlap": func(t *testing.T, l *longLog, s object.Segment) {
			l.record(t, s.First-1, s.Last+90, "plain") // listed on another day
			l.damage(t, s)
		},
		"overlap and damage": func(t *testing.T, l *longLog, _ object.Segment) {
			l.record(t, 110, 113, "plain")
			l.damage(t, l.segments[100])
		},
		"contradiction": func(t *testing.T, l *longLog, s object.Segment) {
			l.record(t, s.First, s.Last+1, "other")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(lab.Seed(t), 0))
			l := newLongLog(t, 450+random.IntN(20))
			odd := l.segments[55+random.IntN(100)]
			change(t, l, odd)
			plain, err := l.repo.Catalog(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			folded := l.folded(t)
			n := len(folded.Segments)
			if repo.CountSegments(folded.Segments...) != len(plain.Segments) || n > 160 {
				t.Fatalf("%d segments are folded into %d", len(plain.Segments), n)
			}
			l.compareListings(t, plain)
			for i, p := range l.points(random, odd, plain.Entries[0].ID) {
				if d := cmp.Diff(l.outcome(t, plain, p, i < 3), l.outcome(t, folded, p, i < 3)); d != "" {
					t.Errorf("%+v (-plain +folded):\n%s", p, d)
				}
			}
			l.compareHistories(t, random, plain)
		})
	}
}

func (l *longLog) points(random *rand.Rand, odd object.Segment, oldest object.SnapshotID) []point.Point {
	all := []point.Point{
		{},
		{Revision: 440},
		{ID: oldest, Revision: longLogLast},
		{ID: oldest},
		{Revision: odd.First},
		{Time: l.timeOf(odd.First)},
		{Time: l.timeOf(5)},
		{Time: l.timeOf(longLogLast + 9)},
		{Without: l.segments[260].Key},
		{Through: l.segments[100].ID},
		{Revision: longLogLast + 1},
	}
	for range 10 {
		rev := object.Revision(1 + random.IntN(longLogLast))
		all = append(all, point.Point{Revision: rev}, point.Point{Time: l.timeOf(rev).Add(time.Minute)})
	}
	return all
}

func (l *longLog) compareListings(t *testing.T, plain *repo.Catalog) {
	t.Helper()
	var texts [2]string
	for i, c := range []*repo.Catalog{plain, nil} {
		listing, err := List(t.Context(), ListOptions{Repo: l.repo, Catalog: c, Last: 1})
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.MarshalIndent(listing.AnyMoment, "", " ")
		if err != nil {
			t.Fatal(err)
		}
		texts[i] = string(text)
	}
	if d := cmp.Diff(texts[0], texts[1]); d != "" {
		t.Errorf("the listing (-plain +folded):\n%s", d)
	}
}

// TestShowLongLog checks that Show counts segments, not folds.
func TestShowLongLog(t *testing.T) {
	t.Parallel()
	d, err := Show(t.Context(), newLongLog(t).repo, point.Newest)
	if err != nil || d.Log.Segments != (longLogLast-longLogFirst+1)/2 {
		t.Errorf("%+v, %v", d, err)
	}
}

// TestFoldedHead checks that a standby's head does not depend on folds, which differ between listings.
func TestFoldedHead(t *testing.T) {
	t.Parallel()
	l := newLongLog(t)
	locate := func(c *repo.Catalog) *point.Located {
		at, err := point.Locate(t.Context(), l.repo, point.Point{}, point.Options{Catalog: c})
		if err != nil {
			t.Fatal(err)
		}
		return at
	}
	plain, err := l.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	content, info := snapshotFile(t, longLogFirst-1)
	path, at := filepath.Join(t.TempDir(), "db"), locate(plain)
	if err := os.WriteFile(path, content[:info.Size], 0o600); err != nil {
		t.Fatal(err)
	}
	head, err := at.Advance(t.Context(), path, point.HeadOf(at.Snapshot))
	if err != nil || head.Revision != longLogLast {
		t.Fatalf("%+v, %v", head, err)
	}
	for _, from := range []func(context.Context, point.Head) (point.Head, error){
		locate(l.folded(t)).ResumeFrom, locate(l.folded(t)).AdvanceFrom,
	} {
		if got, err := from(t.Context(), head); err != nil || got.Keys != head.Keys {
			t.Errorf("continues at revision %d: %v", got.Revision, err)
		}
	}
}

// TestFoldAfterClockStep: the segments after a fold are dated nearer to a time than its last member is.
func TestFoldAfterClockStep(t *testing.T) {
	t.Parallel()
	l := newLongLog(t)
	began, from := l.began, object.Revision(480) // of the first segment of a day
	l.began = began.Add(-time.Duration(longLogLast-from-3) * longLogStep)
	for i := range object.Revision(4) {
		l.record(t, longLogLast+1+i, longLogLast+1+i, "plain")
	}
	l.began = began
	l.comparePoint(t, point.Point{Time: l.timeOf(from + 1).Add(time.Minute)})
}

// TestFoldedSearchWidens: after two unreadable segments, the search for the newest point opens all others.
func TestFoldedSearchWidens(t *testing.T) {
	t.Parallel()
	l := newLongLog(t)
	l.damage(t, l.segments[275])
	l.damage(t, l.segments[225])
	l.comparePoint(t, point.Point{})
}

func (l *longLog) comparePoint(t *testing.T, p point.Point) {
	t.Helper()
	plain, err := l.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(l.outcome(t, plain, p, false), l.outcome(t, l.folded(t), p, false)); d != "" {
		t.Errorf("-plain +folded:\n%s", d)
	}
}

// TestFoldChanged changes a fold between the listing and its use.
func TestFoldChanged(t *testing.T) {
	t.Parallel()
	l := newLongLog(t)
	c := l.folded(t)
	materialise := func() (int64, error) {
		at, err := point.Locate(t.Context(), l.repo, point.Point{}, point.Options{Catalog: c})
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(at.Segments, func(s object.Segment) bool { return s.Fold != nil }) {
			t.Fatal("no fold is left for the rebuild")
		}
		res, err := at.Materialise(t.Context(), point.MaterialiseOptions{Path: t.TempDir() + "/db"})
		if err != nil {
			return 0, err
		}
		return res.Applied, nil
	}
	member := l.segments[100]
	added := l.record(t, member.First, member.Last, "other")
	if err := os.Chtimes(l.file(added.Key), l.began, l.began); err != nil { // as S3 dates a multipart upload
		t.Fatal(err)
	}
	if n, err := materialise(); err != nil || n != longLogLast-longLogFirst {
		t.Errorf("with a segment that was added later: %d events, %v", n, err)
	}
	if err := os.Remove(l.file(l.segments[140].Key)); err != nil {
		t.Fatal(err)
	}
	_, err := materialise()
	if !errors.Is(err, repo.ErrFoldChanged) || fail.ExitCode(err) != fail.Wanting ||
		!strings.Contains(fail.AdviceOf(err).String(), "repeat the command") {
		t.Errorf("with a removed segment: %v; hint: %s", err, fail.AdviceOf(err).String())
	}
	// A search lists the store again.
	_, err = point.Locate(t.Context(), l.repo, point.Point{Revision: 290}, point.Options{Catalog: c})
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(fail.AdviceOf(err).String(), "--to-revision 281") {
		t.Errorf("a revision after the removed segment: %v; hint: %s", err, fail.AdviceOf(err).String())
	}
}
