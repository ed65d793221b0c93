package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// newSummarizedLog returns a longLog of 600 segments with snapshots at the revisions 100 and 1101, and its
// summary.
func newSummarizedLog(t *testing.T) *longLog {
	l := &longLog{rig: newRig(t), began: time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -20)}
	for _, rev := range []int{longLogFirst, 1101} {
		content, info := snapshotFile(t, rev-1)
		info.CompactRevision = info.Revision
		l.add(t, content, info, l.timeOf(info.Revision), false)
	}
	for i := range object.Revision(600) {
		l.segments = append(l.segments, l.record(t, 2*i+2, 2*i+3, "plain"))
	}
	if err := repo.RenewSummary(t.Context(), l.repo, l.folded(t)); err != nil {
		t.Fatal(err)
	}
	return l
}

// linkedCopy returns the log in another directory.
func (l *longLog) linkedCopy(t *testing.T) *longLog {
	c, r := *l, *l.rig
	r.st, r.dir = repotest.FileStore(t)
	if err := exec.Command("cp", "-al", l.dir+"/main", r.dir).Run(); err != nil {
		t.Fatal(err)
	}
	c.rig, r.repo = &r, r.open(t)
	return &c
}

func (l *longLog) recent(t *testing.T) *repo.Catalog {
	return must(repo.RecentCatalog(t.Context(), l.repo, object.RevisionMax))
}

// listed returns what `backup list` shows of a catalog.
func (l *longLog) listed(t *testing.T, c *repo.Catalog) string {
	got := must(List(t.Context(), ListOptions{Repo: l.repo, Catalog: c}))
	return string(must(json.MarshalIndent(got, "", " ")))
}

func (l *longLog) forgeSummary(t *testing.T, change func(*repo.Summary)) {
	s := repo.ReadSummary(t.Context(), l.repo.Documents())
	change(&s)
	if err := repo.WriteSummary(t.Context(), l.repo.Documents(), s); err != nil {
		t.Fatal(err)
	}
}

func TestSummary(t *testing.T) {
	lab.System(t)
	t.Parallel()
	l := newSummarizedLog(t)
	t.Run("wrong", l.testWrongSummaries)
	t.Run("verify", func(t *testing.T) { l.linkedCopy(t).testVerifyPastSummary(t) })
	t.Run("observer", func(t *testing.T) { l.linkedCopy(t).testObserver(t) })
}

// testWrongSummaries: whatever the summary says, restore points and their errors are those of a plain
// listing. So is the end of the log, which sets the revision bump.
func (l *longLog) testWrongSummaries(t *testing.T) {
	type change = func(*testing.T, *longLog)
	remove := func(from, to int) change {
		return func(t *testing.T, l *longLog) { l.removeSegments(t, l.segments[from:to]...) }
	}
	forged := func(f func(*repo.Summary)) change {
		return func(t *testing.T, l *longLog) { l.forgeSummary(t, f) }
	}
	const ignored, exact, misleadsList = "ignored", "exact", "misleads the list"
	for _, c := range []struct {
		name, want string
		change     change
	}{
		{"fresh", exact, remove(0, 0)},
		{"missing", ignored, func(_ *testing.T, l *longLog) { os.Remove(l.file(repo.SummaryKey)) }},
		{"garbage", ignored, func(t *testing.T, l *longLog) {
			repotest.PutRaw(t, l.repo.Store(), repo.SummaryKey, []byte("{"))
		}},
		{"old", ignored, forged(func(s *repo.Summary) { s.Listed = s.Listed.AddDate(0, 0, -3) })},
		{"pruned", exact, remove(0, 49)},
		{"a day deleted", exact, remove(199, 239)},
		{"the end of a day deleted", ignored, remove(230, 239)},
		{"old segment deleted", misleadsList, remove(220, 221)},
		{"new segment deleted", exact, remove(570, 571)},
		{"old segment contradicted", misleadsList, func(t *testing.T, l *longLog) { l.record(t, 440, 443, "other") }},
		{"newest snapshot deleted", ignored, func(t *testing.T, l *longLog) { os.Remove(l.file(l.folded(t).Entries[1].Data.Key)) }},
		{"recorder's clock set back", exact, func(t *testing.T, l *longLog) {
			(&longLog{rig: l.rig, began: l.began.AddDate(0, 0, -5)}).record(t, 1202, 1203, "plain")
		}},
		{"covers a new deleted segment", ignored, func(t *testing.T, l *longLog) {
			all := repo.SegmentRunsOf(l.folded(t).Segments, nil, repo.EveryFold)
			l.forgeSummary(t, func(s *repo.Summary) { s.Runs = all })
			remove(570, 571)(t, l)
		}},
		{"invents a revision", exact, forged(func(s *repo.Summary) {
			r := s.Runs[0]
			key := object.SegmentKey(r[3].Timeline, r[3].First+1, 5e9, r[3].ID, false)
			s.Runs = repo.SegmentRuns{r[:3], {r[3], {Key: key, Size: 6e9}, r[5]}}
		})},
		{"out of order", ignored, forged(func(s *repo.Summary) { s.Runs = append(s.Runs, s.Runs...) })},
		{"huge count", ignored, forged(func(s *repo.Summary) { s.Runs[0][1].Fold.Summarized = 1 << 50 })},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := l.linkedCopy(t)
			c.change(t, l)
			plain, recent, got := must(l.repo.Catalog(t.Context())), l.recent(t), exact
			if l.listed(t, plain) != l.listed(t, recent) {
				got = misleadsList
			} else if recent.Summarized(l.segments[0].Timeline) == 0 {
				got = ignored
			}
			if got != c.want {
				t.Errorf("summary: %s, want: %s", got, c.want)
			}
			byEnd := func(a, b object.Segment) int { return int(a.Last - b.Last) }
			a, b := slices.MaxFunc(plain.Segments, byEnd), slices.MaxFunc(recent.Segments, byEnd)
			if a.Key != b.Key {
				t.Errorf("the log ends with %s, want %s", b.Key, a.Key)
			}
			for i, p := range []point.Point{{}, {Revision: 900}, {Revision: 1190}, {Time: l.timeOf(700)}} {
				if d := cmp.Diff(l.outcome(t, plain, p, i == 0), l.outcome(t, nil, p, i == 0)); d != "" {
					t.Errorf("%+v: %s", p, d)
				}
			}
		})
	}
}

// testVerifyPastSummary: a prune and a verification see a deletion that the summary hides, and then all do.
func (l *longLog) testVerifyPastSummary(t *testing.T) {
	o := verify.Options{Repo: l.repo, IDs: []object.SnapshotID{point.Newest}, Scratch: t.TempDir(), Host: "h"}
	must(verify.Run(t.Context(), o))
	l.removeSegments(t, l.segments[220])
	res, decided := must(Prune(t.Context(), PruneOptions{
		Repo: l.repo, DryRun: true, AllowUnverified: "a test", AllowLarge: true, Policy: retention.Policy{Last: 2},
	})), 0
	for _, f := range res.Segments {
		decided += f.Segments
	}
	if believed := repo.CountSegments(l.recent(t).Segments...); believed != 600 || decided != 599 {
		t.Errorf("%d segments by the summary and %d for a prune, want 600 and 599", believed, decided)
	}
	if got := fmt.Sprint(must(verify.Run(t.Context(), o)).Problems()); !strings.Contains(got, "442 to 443 are in no segment") {
		t.Errorf("problems: %s", got)
	}
	if d := cmp.Diff(l.listed(t, l.folded(t)), l.listed(t, l.recent(t))); d != "" {
		t.Error(d)
	}
}

// testObserver checks when a daemon's memory learns of each kind of change.
func (l *longLog) testObserver(t *testing.T) {
	var o repo.Observer
	expect := func(what string, maxAge time.Duration, want int) {
		t.Helper()
		view := must(o.View(t.Context(), l.repo, maxAge))
		if got := repo.CountSegments(view.Catalog.Segments...); got != want {
			t.Errorf("%s: %d segments, want %d", what, got, want)
		}
	}
	expect("start", time.Hour, 600)
	added := l.record(t, 1202, 1203, "plain")
	expect("added", time.Hour, 601)
	l.removeSegments(t, added)
	expect("last one deleted", time.Hour, 600)
	l.removeSegments(t, l.segments[:20]...)
	expect("pruned", time.Hour, 580)
	l.removeSegments(t, l.segments[570])
	expect("deleted after the snapshot", 0, 579)
	l.record(t, l.segments[570].First, l.segments[570].Last, "plain")
	expect("gap filled", time.Hour, 580)
	l.removeSegments(t, l.segments[220])
	if err := repo.RenewSummary(t.Context(), l.repo, l.folded(t)); err != nil {
		t.Fatal(err)
	}
	expect("found by a verification", time.Hour, 579)
	l.removeSegments(t, l.segments[300])
	os.Remove(l.file(repo.SummaryKey))
	expect("summary deleted", time.Hour, 578)
	if l.recent(t).Summarized(added.Timeline) == 0 {
		t.Error("the summary was not stored again")
	}
}

// lockedLog locks the segments from a key on, and counts the probes.
type lockedLog struct {
	store.Store
	from   string
	probes atomic.Int64
}

func (s *lockedLog) Head(ctx context.Context, key string) (store.Info, error) {
	info, err := s.Store.Head(ctx, key)
	if strings.Contains(key, "/changes/") && key >= s.from {
		s.probes.Add(1)
		info.RetainUntil = time.Now().Add(time.Hour)
	}
	return info, err
}

// TestPruneLeavesLockedFolds is a regression test: each prune probed every expired segment that was locked.
func TestPruneLeavesLockedFolds(t *testing.T) {
	t.Parallel()
	l := newLongLog(t, 479, 500)
	st := &lockedLog{Store: l.st, from: "main/" + l.segments[70].Key}
	res := must(Prune(t.Context(), PruneOptions{
		Repo: must(repo.Open(t.Context(), st, "main")), Host: "h", AllowUnverified: "a test",
		Now:    func() time.Time { return l.timeOf(longLogLast + 10) },
		Policy: retention.Policy{Last: 1, AnyMoment: 80 * longLogStep},
	}))
	l.wantSegments(t, l.segments[70:]...)
	if res.SegmentsLocked != 239-70 || res.SegmentsLockedUntil.IsZero() || st.probes.Load() > 30 {
		t.Errorf("%d segments locked until %v, %d probes", res.SegmentsLocked, res.SegmentsLockedUntil, st.probes.Load())
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
