package coord_test

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
)

// TestRecorded checks that the progress of several writers never decreases, and that a damaged mark does not
// count.
func TestRecorded(t *testing.T) {
	st := repotest.StoreOf(t)
	r := openAs(t, st, "main", nil)
	ctx, line := t.Context(), object.Timeline{Cluster: 7, Cut: 1}
	if _, ok, err := r.Marks().Recorded(ctx, line); ok || err != nil {
		t.Fatalf("a mark before the first: %v, %v", ok, err)
	}
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			for k := range 5 {
				n := object.Revision(i + 4*k)
				err := r.Marks().PutRecorded(context.WithoutCancel(ctx), coord.Recorded{
					Timeline: line, Highest: 100 + n, Through: n,
					Time: noon.Add(time.Duration(n) * time.Second), RaftTerm: uint64(n), Check: n,
					Gaps: []coord.RecordedGap{{From: n, To: n + 1, Reason: "test", Time: noon}}, Host: "test",
				})
				if err != nil && !strings.Contains(err.Error(), "too much contention") {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if err := r.Marks().PutRecorded(ctx, coord.Recorded{
		Timeline: line, Highest: 1, Through: 1, Time: noon,
		Host: "last", Ended: "cut",
	}); err != nil {
		t.Fatal(err)
	}
	got, ok, err := r.Marks().Recorded(ctx, line)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	if got.Host != "last" || got.Ended != "cut" || got.Highest < 103 || got.Through < 3 ||
		got.Highest != 100+got.Through || got.Check != got.Through ||
		!got.Time.Equal(noon.Add(time.Duration(got.Through)*time.Second)) || len(got.Gaps) < 4 {
		t.Errorf("got %+v", got)
	}
	c, err := r.Catalog(ctx)
	if err != nil || len(c.Recorded) != 1 || c.Recorded[0] != line || c.StrangeCount != 0 {
		t.Errorf("the catalog has %v, %v", c.Recorded, err)
	}
	if _, err := st.Put(ctx, "main/coordination/recorded/"+line.String()+".json",
		store.Source{Reader: strings.NewReader("{}"), Size: 2}, store.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, ok, err := r.Marks().Recorded(ctx, line); ok || err != nil {
		t.Errorf("a damaged mark counts: %v, %v", ok, err)
	}
	if err := r.Marks().PutRecorded(ctx,
		coord.Recorded{Timeline: line, Highest: 5, Host: "again"}); err != nil {
		t.Error(err)
	}
}

// TestLatestRecorded checks that the mark that was written last is returned.
func TestLatestRecorded(t *testing.T) {
	r := openAs(t, repotest.StoreOf(t), "main", nil)
	if _, ok, err := r.Marks().LatestRecorded(t.Context()); ok || err != nil {
		t.Fatalf("a mark before the first: %v, %v", ok, err)
	}
	for _, l := range []object.Timeline{
		{Cluster: 7, Cut: 1},
		{Cluster: 7, Cut: 2},
		{Cluster: 3, Cut: 1},
		{Cluster: 7, Cut: 2},
	} {
		if err := r.Marks().PutRecorded(t.Context(),
			coord.Recorded{Timeline: l, Highest: 1, Host: "test"}); err != nil {
			t.Fatal(err)
		}
		if got, ok, err := r.Marks().LatestRecorded(t.Context()); err != nil || !ok || got.Timeline != l {
			t.Errorf("got %s (%t, %v), want %s, which was written last", got.Timeline, ok, err, l)
		}
	}
	ended := coord.Recorded{
		Timeline: object.Timeline{Cluster: 7, Cut: 1}, Highest: 1, Host: "test",
		Ended: "continued",
	}
	if err := r.Marks().PutRecorded(t.Context(), ended); err != nil {
		t.Fatal(err)
	}
	if got, ok, err := r.Marks().LatestRecorded(t.Context()); err != nil || !ok || got.Timeline.Cut != 2 ||
		got.Timeline.Cluster != 7 {
		t.Errorf("after the older timeline has ended: %s (%t, %v), want the later one's", got.Timeline,
			ok, err)
	}
	ended.Timeline.Cluster = 3
	if err := r.Marks().PutRecorded(t.Context(), ended); err != nil {
		t.Fatal(err)
	}
	if got, ok, err := r.Marks().LatestRecorded(t.Context()); err != nil || !ok ||
		got.Timeline != ended.Timeline {
		t.Errorf("after the end of the last timeline: %s (%t, %v), want %s", got.Timeline, ok, err,
			ended.Timeline)
	}
}

// TestRecordedImplausible checks that a mark with an impossible revision does not count, and that its time
// is never after the store received it.
func TestRecordedImplausible(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openAs(t, st, "main", nil)
	line := object.Timeline{Cluster: 0xa, Cut: 1}
	for _, rec := range []coord.Recorded{
		{Highest: math.MaxInt64},
		{Through: object.RevisionMax + 1},
		{Gaps: []coord.RecordedGap{{From: 5, To: math.MaxInt64}}},
	} {
		rec.Timeline = line
		if err := r.Marks().PutRecorded(t.Context(), rec); err != nil {
			t.Fatal(err)
		}
		if got, ok, err := r.Marks().Recorded(t.Context(), line); ok || err != nil {
			t.Errorf("mark %+v: got %+v, %v, want none", rec, got, err)
		}
	}
	if err := r.Marks().PutRecorded(t.Context(), coord.Recorded{
		Timeline: line, Highest: 9, Through: 9,
		Time: time.Now().Add(6 * time.Hour),
	}); err != nil {
		t.Fatal(err)
	}
	got, ok, err := r.Marks().Recorded(t.Context(), line)
	if !ok || err != nil || got.Time.After(time.Now().Add(object.SkewMax)) {
		t.Errorf("%s, %v; want it no later than the store's own time", fmt.Sprint(got.Time), err)
	}
}
