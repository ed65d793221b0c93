package copies_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestMeasure(t *testing.T) {
	ctx, line := t.Context(), object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	st, dir := repotest.FileStore(t)
	host := repotest.NewHost(t, "m1")
	first := must(repo.Open(ctx, st, "main")).Trusting(host.Policy(host))
	second := must(repotest.TrustingAnybody(repo.Open(ctx, repotest.StoreOf(t), "main")))
	if err := first.Admit(ctx, line.Cluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	now := time.Now().Truncate(time.Second)
	take := func(r *repo.Repo, rev object.Revision, ago time.Duration) object.SnapshotID {
		at := now.Add(-ago)
		m := repotest.TakeBackup(t, r, line, rev, at)
		file := filepath.Join(dir, "main", object.ManifestKey(line, rev, m.ID))
		if err := os.Chtimes(file, at, at); err != nil {
			t.Fatal(err)
		}
		return m.ID
	}
	check := func(what string, waiting int, lag time.Duration) {
		t.Helper()
		if got := must(measure(ctx, first, second)); got.Waiting != waiting || got.At(now) != lag {
			t.Errorf("%s: %d waiting for %v, want %d for %v", what, got.Waiting, got.At(now), waiting, lag)
		}
	}
	take(first, 1, 9*time.Hour)
	middle, newest := take(first, 2, 5*time.Hour), take(first, 3, time.Hour)
	check("empty", 3, 9*time.Hour)
	must(backup.Copy(ctx, backup.CopyOptions{From: first, To: second, IDs: []object.SnapshotID{middle}}))
	check("the oldest is pruned", 1, time.Hour)
	must(backup.Copy(ctx, backup.CopyOptions{From: first, To: second, IDs: []object.SnapshotID{newest}}))
	take(must(repo.Open(ctx, st, "main")), 4, time.Minute)
	check("an unsigned one", 0, 0)
	s := object.Segment{Key: object.SegmentKey(line, 4, 5, object.NewSnapshotID(now), true)}
	if err := first.PutSegment(ctx, s, repotest.Source(make([]byte, 99))); err != nil {
		t.Fatal(err)
	}
	if got := must(measure(ctx, first, second)); got.Waiting != 1 {
		t.Errorf("a segment: %+v", got)
	}

	other := must(repo.Open(ctx, repotest.StoreOf(t), "main"))
	if err := other.Admit(ctx, line.Cluster, repotest.Day); err != nil {
		t.Fatal(err)
	}
	if _, err := measure(ctx, first, other); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("another repository: %v", err)
	}
}

// TestMeasureFolds counts the members of a fold that were stored after the last segment that was copied.
func TestMeasureFolds(t *testing.T) {
	ctx, line := t.Context(), object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	st, dir := repotest.FileStore(t)
	first, second := must(repo.Open(ctx, st, "main")), must(repo.Open(ctx, repotest.StoreOf(t), "main"))
	timeOf := func(i object.Revision) time.Time { return repotest.Day.Add(time.Duration(i) * time.Second) }
	for i := range object.Revision(60) {
		s := object.Segment{Key: object.SegmentKey(line, i+2, i+2, object.NewSnapshotID(timeOf(i)), true)}
		stored, into := timeOf(i), []*repo.Repo{first}
		if i < 20 {
			stored, into = timeOf(30), append(into, second) // they waited in a spool
		}
		for _, r := range into {
			if err := r.PutSegment(ctx, s, repotest.Source(make([]byte, 99))); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Chtimes(filepath.Join(dir, "main", s.Key), stored, stored); err != nil {
			t.Fatal(err)
		}
	}
	if got := must(measure(ctx, first, second)); got.Waiting != 30 || !got.Since.Equal(timeOf(30)) {
		t.Errorf("%+v, want 30 since %v", got, timeOf(30))
	}
}

func TestMerge(t *testing.T) {
	m := backup.Merge([]backup.Listed{
		{Name: "down", Error: "unreachable"},
		{Name: "a", Listing: &backup.Listing{
			Store: "A", Backups: []verify.Backup{{ID: "5"}, {ID: "4", Problem: "bad"}, {ID: "2"}},
			OlderIDs: []object.SnapshotID{"1"},
		}},
		{Name: "b", Listing: &backup.Listing{
			Store: "B", Backups: []verify.Backup{{ID: "5"}, {ID: "4"}, {ID: "3"}},
			OlderIDs: []object.SnapshotID{"0", "1"},
		}},
	}, 3)
	var rows []string
	for _, b := range m.Backups {
		rows = append(rows, fmt.Sprint(b.ID, b.Problem, b.Stores))
	}
	if got := strings.Join(rows, " "); got != "5[a b] 4bad[b] 3[b]" || m.Older != 3 || m.Store != "A" {
		t.Errorf("%s, %d older, store %s", got, m.Older, m.Store)
	}
}

// TestLacks checks that a copy never answers a question that is a person's.
func TestLacks(t *testing.T) {
	revision, damaged := point.Point{Revision: 5}, fail.New(fail.Wanting, errors.New("damaged"), "")
	for _, c := range []struct {
		at   point.Point
		err  error
		want bool
	}{
		{revision, nil, false},
		{revision, fail.Refused(&changelog.UnreachableError{}, ""), true},
		{revision, fail.Refused(changelog.ErrAmbiguous, ""), false},
		{revision, fail.Refused(trust.ErrUntrusted, ""), false},
		{revision, &store.Error{Kind: store.Denied}, false},
		{point.Point{ID: "01AB"}, fail.New(fail.Usage, point.ErrNoSuchID, ""), true},
		{point.Point{ID: "01AB"}, damaged, true},
		{point.Point{ID: point.Newest}, damaged, false},
		{point.Point{}, damaged, false},
		{point.Point{}, point.ErrNone, true},
	} {
		if got := copies.Lacks(c.at, c.err); got != c.want {
			t.Errorf("%+v, %v: got %t", c.at, c.err, got)
		}
	}
}

// TestWithin checks that a store that ignores its context counts as down.
func TestWithin(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err := copies.Within(ctx, func(context.Context) (int, error) { <-t.Context().Done(); return 0, nil })
	if !copies.Down(err) || copies.Down(&store.Error{Kind: store.BadCredentials}) {
		t.Errorf("got %v", err)
	}
}

func measure(ctx context.Context, first, second *repo.Repo) (copies.Lag, error) {
	backlog, err := (&copies.Gauge{Exact: true}).Measure(ctx, first, second)
	return copies.Lag(backlog), err
}
