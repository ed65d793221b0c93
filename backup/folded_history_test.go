package backup

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

// history describes all that a caller learns about a span.
func (l *longLog) history(t *testing.T, c *repo.Catalog, since, until point.Point) []string {
	t.Helper()
	problem := func(err error) string { return fmt.Sprint(err, fail.ExitCode(err), fail.AdviceOf(err)) }
	s, err := point.LocateSpan(t.Context(), l.repo, since, until, point.Options{Catalog: c})
	if err != nil {
		return []string{problem(err)}
	}
	out := []string{fmt.Sprint(s.First, s.Last, s.Complete, s.Stored())}
	o := ViewOptions{Repo: l.repo, Scratch: t.TempDir()}
	for c, err := range History(t.Context(), s, query.Prefix(""), o) {
		if err != nil { // what came before cannot be trusted
			return []string{out[0], problem(err)}
		}
		out = append(out, fmt.Sprint(c))
	}
	return out
}

func (l *longLog) compareHistories(t *testing.T, random *rand.Rand, plain *repo.Catalog) {
	t.Helper()
	from := object.Revision(longLogFirst + random.IntN(100))
	for _, span := range [][2]point.Point{
		{},
		{{Revision: from}, {Revision: from + 240}},
		{{Time: l.timeOf(from + 300)}, {Without: l.segments[260].Key}},
	} {
		since, until := span[0], span[1]
		if d := cmp.Diff(l.history(t, plain, since, until), l.history(t, nil, since, until)); d != "" {
			t.Errorf("the history of %+v (-plain +folded):\n%s", span, d)
		}
	}
}

// TestFoldedSpan: a span keeps folds, dates their revisions as without them, and survives a changed one.
func TestFoldedSpan(t *testing.T) {
	t.Parallel()
	l := newLongLog(t)
	plain, err := l.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	locate := func(c *repo.Catalog) *point.Span {
		o := point.Options{Catalog: c}
		s, err := point.LocateSpan(t.Context(), l.repo, point.Point{}, point.Point{}, o)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := locate(nil)
	if !slices.ContainsFunc(s.Segments, func(s object.Segment) bool { return s.Fold != nil }) {
		t.Error("the span has no fold")
	}
	got, want := s.Seen(), locate(plain).Seen()
	for rev := object.Revision(1); rev <= longLogLast; rev += 7 {
		if d := cmp.Diff(want(t.Context(), rev), got(t.Context(), rev)); d != "" {
			t.Errorf("revision %d (-plain +folded):\n%s", rev, d)
		}
	}
	before := l.folded(t)
	l.removeSegments(t, l.segments[260])
	if last := locate(before).Last; last != l.segments[259].Last {
		t.Errorf("the span ends at revision %d, want the last before the removed segment", last)
	}
}
