package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
)

func (r *rig) removeSegments(t *testing.T, segs ...object.Segment) {
	t.Helper()
	for _, s := range segs {
		if err := os.Remove(r.file(s.Key)); err != nil {
			t.Error(err)
		}
	}
}

// wantSegments wants the repository to have exactly these segments.
func (r *rig) wantSegments(t *testing.T, segs ...object.Segment) {
	t.Helper()
	var want []string
	for _, s := range segs {
		want = append(want, s.Key)
	}
	slices.Sort(want)
	got := slices.DeleteFunc(r.objects(t), func(key string) bool { return !object.IsSegmentKey(key) })
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("segments (-want +got):\n%s", d)
	}
}

// TestPruneFolds removes whole folds and a part of one, while others change the store.
func TestPruneFolds(t *testing.T) {
	t.Parallel()
	l := newLongLog(t, 301, 450)
	var added object.Segment
	res, err := Prune(t.Context(), PruneOptions{
		Repo: l.repo, Host: "h", AllowUnverified: "a test",
		Now:    func() time.Time { return l.timeOf(longLogLast + 10) },
		Policy: retention.Policy{Last: 1, AnyMoment: 200 * longLogStep},
		Confirm: func(*PruneResult) error {
			l.removeSegments(t, l.segments[10])
			added = l.record(t, l.segments[20].First, l.segments[20].Last, "other")
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	const old = 150 // up to revision 301
	l.wantSegments(t, append(l.segments[old:], added)...)
	if f := res.Segments; res.SegmentsRemoved != old-1 || len(f) != 2 || f[0].Segments != old ||
		f[1].Segments != longLogSegments-old || !f[1].Oldest.Equal(l.timeOf(303)) {
		t.Errorf("%d segments removed: %+v", res.SegmentsRemoved, f)
	}
}

// TestRemovalQueue checks that a fold can be divided between two plans.
func TestRemovalQueue(t *testing.T) {
	t.Parallel()
	r, line := newRig(t), object.Timeline{Cluster: testCluster, Cut: 1}
	var want, got []string
	for rev := range object.Revision(retention.PlanSegmentsMax + 700) {
		key := object.SegmentKey(line, rev+2, rev+2, object.NewSnapshotID(time.Unix(1e9+int64(rev), 0)), true)
		if err := errors.Join(os.MkdirAll(filepath.Dir(r.file(key)), 0o700),
			os.WriteFile(r.file(key), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		want = append(want, key)
	}
	var res PruneResult
	for i, s := range (&longLog{rig: r}).folded(t).Segments {
		res.segments = append(res.segments, retention.SegmentDecision{Segment: s, Keep: i == 0, Why: "old"})
	}
	res.segments[2].Keep, want = true, slices.Delete(want, 999, 1000)[1:]
	q := res.segmentsToGo()
	for _, later := range []int{698, 0} {
		var p retention.PrunePlan
		if err := q.moveTo(t.Context(), r.repo, &p); err != nil || p.SegmentsLater != later ||
			len(p.Segments) != 1 || p.Segments[0].Why != "old" {
			t.Fatalf("%d groups, and %d segments later, want %d: %v", len(p.Segments), p.SegmentsLater,
				later, err)
		}
		got = append(got, p.Segments[0].Keys...)
	}
	if !slices.Equal(got, want) || len(q.reasons) > 0 {
		t.Errorf("%d keys are planned, want %d; %d reasons are left", len(got), len(want), len(q.reasons))
	}
}

// verifyLog returns the verdict on the change log, and forgets it in the store.
func (l *longLog) verifyLog(t *testing.T, o verify.Options) verify.ChangesVerdict {
	t.Helper()
	o.Repo, o.Scratch, o.Host = l.repo, t.TempDir(), "h"
	report, err := verify.Run(t.Context(), o)
	if err = errors.Join(err, os.RemoveAll(l.file(object.CoordinationPrefix))); err != nil {
		t.Fatal(err)
	}
	report.Changes[0].Seconds = 0
	return report.Changes[0]
}

// TestVerifyFolds compares verdicts with those from a plain catalog, which Without asks for.
func TestVerifyFolds(t *testing.T) {
	lab.System(t)
	t.Parallel()
	for name, change := range map[string]func(*testing.T, *longLog, object.Segment){
		"whole":   func(*testing.T, *longLog, object.Segment) {},
		"gap":     func(t *testing.T, l *longLog, _ object.Segment) { l.removeSegments(t, l.segments[260]) },
		"damaged": func(t *testing.T, l *longLog, s object.Segment) { l.damage(t, s) },
		"contradiction": func(t *testing.T, l *longLog, s object.Segment) {
			l.record(t, s.First, s.Last+1, "other")
		},
		"wrong values": func(t *testing.T, l *longLog, s object.Segment) {
			l.removeSegments(t, s)
			l.record(t, s.First, s.Last, "other")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLogCompactedAt(t, 0, 450)
			change(t, l, l.segments[140])
			oldest := []object.SnapshotID{l.folded(t).Entries[0].ID}
			for _, o := range []verify.Options{{IDs: oldest}, {All: true, Boot: booted}} {
				folded, extra := l.verifyLog(t, o), l.record(t, 2, 3, "plain")
				o.Without = extra.Key
				if d := cmp.Diff(l.verifyLog(t, o), folded, cmpopts.IgnoreTypes(time.Time{}),
					cmpopts.IgnoreUnexported(verify.ChangesFinding{})); d != "" {
					t.Errorf("all %t (-plain +folded):\n%s", o.All, d)
				}
				l.removeSegments(t, extra)
				if o.All && (folded.OK && folded.Proofs == 1) != (name == "whole") {
					t.Errorf("%+v", folded)
				}
			}
		})
	}
}

// TestVerifyBesidePrune checks that members that vanish after the listing are neither damage nor verified.
func TestVerifyBesidePrune(t *testing.T) {
	t.Parallel()
	l := newLogCompactedAt(t, 0)
	remove := sync.OnceFunc(func() { l.removeSegments(t, l.segments[100:103]...) })
	v := l.verifyLog(t, verify.Options{All: true, Progress: func(string, int64, int64) { remove() }})
	if !v.OK || !strings.HasPrefix(strings.Join(v.Notes, ";"), "3 segments were removed") ||
		len(v.Ranges) != 2 || v.Ranges[0].Last != l.segments[99].Last ||
		v.Ranges[1].First != l.segments[103].First {
		t.Errorf("%+v", v)
	}
}

// TestMemberChangedBeforeRebuild changes a member of a fold after it was read. Only damage is a finding.
func TestMemberChangedBeforeRebuild(t *testing.T) {
	t.Parallel()
	l := newLogCompactedAt(t, 0, 450)
	verifyWith := func(change func()) (verify.ChangesVerdict, string) {
		change = sync.OnceFunc(change)
		v := l.verifyLog(t, verify.Options{All: true, Boot: booted, Progress: func(stage string, _, _ int64) {
			if strings.HasPrefix(stage, "fetch ") {
				change()
			}
		}})
		return v, strings.Join(v.Notes, ";")
	}
	s := l.segments[140]
	v, notes := verifyWith(func() { l.removeSegments(t, s) })
	if !v.OK || v.Proofs > 0 || !strings.Contains(notes, "the store has changed") {
		t.Errorf("removed: %+v", v)
	}
	s = l.record(t, s.First, s.Last, "plain")
	v, notes = verifyWith(func() { l.damage(t, s) })
	if len(v.Findings) != 1 || v.Findings[0].Key != s.Key || strings.Contains(notes, "cannot be used") {
		t.Errorf("damaged: %+v", v)
	}
}

// TestCopyFolds copies whole folds, then the members that the copy has lost or has with another size.
func TestCopyFolds(t *testing.T) {
	t.Parallel()
	l, second := newLongLog(t), &rig{dir: t.TempDir()}
	var err error
	if second.st, err = store.Open(t.Context(), store.Config{URL: "file://" + second.dir}); err != nil {
		t.Fatal(err)
	}
	wantCopied := func(copied, failed int, meanwhile func()) {
		t.Helper()
		second.repo, meanwhile = second.open(t), sync.OnceFunc(meanwhile)
		out, err := Copy(t.Context(), CopyOptions{
			From: l.repo, To: second.repo, Progress: func(string, int64, int64) { meanwhile() },
		})
		if err != nil || out.Changes.Copied != copied || out.Changes.Failed != failed ||
			out.Changes.Skipped != longLogSegments-copied-failed || out.OK != (failed == 0) {
			t.Fatalf("%+v, %v; want %d copied and %d failed", out, err, copied, failed)
		}
	}
	wantCopied(longLogSegments, 0, func() {})
	have, there, err := repo.ComparedCatalogs(t.Context(), l.repo, second.repo)
	if err != nil || len(have.Segments)+len(there.Segments) > 50 {
		t.Fatalf("the catalogs are not folded: %v", err)
	}
	second.removeSegments(t, l.segments[0], l.segments[100], l.segments[longLogSegments-1])
	wantCopied(3, 0, func() {})
	second.wantSegments(t, l.segments...)

	second.removeSegments(t, l.segments[120:150]...)
	if err := os.Truncate(second.file(l.segments[60].Key), 50); err != nil {
		t.Fatal(err)
	}
	wantCopied(29, 2, func() { l.removeSegments(t, l.segments[130]) })
}
