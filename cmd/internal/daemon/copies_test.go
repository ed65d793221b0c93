package daemon

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/meter"
	"etcd-steward/integration/repotest"
)

// A copiedSite has two buckets in memory, and the part of three daemons that compares and fills them.
type copiedSite struct {
	*testing.T
	first, second meter.Meter
	history       *meter.History
	last          object.Revision
	daemons       []*copying
}

func newCopiedSite(t *testing.T, last object.Revision) *copiedSite {
	s, host := &copiedSite{T: t, last: last}, repotest.NewHost(t, "m1")
	s.history = s.first.NewHistory(t, host.Policy(), object.Timeline{Cluster: 0xf << 60, Cut: 1}, last)
	s.history.Recipients = []age.Recipient{nil} // a copy decodes no encrypted segment
	s.check(s.open(&s.first).Admit(t.Context(), s.history.Timeline.Cluster, time.Now()))
	c := &cluster{
		name: "main", log: slog.New(slog.DiscardHandler), storeCfg: s.first.Config(), trust: host.Policy(host),
	}
	second := func() (store.Config, error) { return s.second.Config(), nil }
	for range 3 {
		s.daemons = append(s.daemons, &copying{cluster: c, store: second})
	}
	return s
}

func (s *copiedSite) check(err error) {
	if s.Helper(); err != nil {
		s.Fatal(err)
	}
}

func (s *copiedSite) open(m *meter.Meter) *repo.Repo {
	return forge.Must(repotest.TrustingAnybody(repo.Open(s.Context(), m.Open(s), "main")))
}

func (s *copiedSite) segments(m *meter.Meter) []string {
	return slices.DeleteFunc(repotest.KeysOf(s, s.open(m).Store()),
		func(key string) bool { return !object.IsSegmentKey(key) })
}

// hour returns the bytes of an hour of comparisons. The copied segments have 13 bytes each.
func (s *copiedSite) hour(fill bool) int {
	var second meter.Cost
	first := s.first.Measure(func() {
		second = s.second.Measure(func() {
			for range 12 {
				time.Sleep(5 * time.Minute)
				s.history.Names(s.last+1, s.last+30)
				s.last += 30
				for _, d := range s.daemons {
					if forge.Must(d.measure(s.Context())).Waiting == 0 {
						s.Fatal("no lag is seen")
					}
				}
			}
			if fill {
				s.check(s.daemons[1].fill(s.Context()))
			}
		})
	})
	s.Logf("%d segments: %v; in the copy %v", s.last, first, second)
	return first.Bytes + second.Bytes
}

// TestCopyCost counts what a copy adds to the 10 MB an hour of three daemons, which may reach 25 MB. The
// benchmark "copy-cost" has whole programs, and logs of the default retention.
func TestCopyCost(t *testing.T) {
	if lab.SkipShort(t); lab.Racing {
		t.Skip("too slow under the race detector; run by `make test-extended`")
	}
	var hours []int
	for _, segments := range []object.Revision{2000, 20_000} {
		synctest.Test(t, func(t *testing.T) {
			s := newCopiedSite(t, segments)
			s.history.Names(2, segments)
			for i := range object.Revision(40) {
				s.history.Snapshot(segments - 50*i)
			}
			empty := s.hour(false)
			s.second.Bucket.CopyFrom(&s.first.Bucket)
			pruned := s.second.NewHistory(t, nil, s.history.Timeline, s.last)
			for i := range segments / 100 {
				pruned.Snapshot(2 + i)
			}
			s.check(s.daemons[0].fill(t.Context()))
			filled := s.hour(true)
			if hours = append(hours, filled); max(empty, filled) > 10e6 {
				t.Errorf("%d bytes beside an empty copy and %d beside a filled one, want 10 MB", empty, filled)
			}
			if lag := forge.Must(s.daemons[2].measure(t.Context())); lag.Waiting > 0 {
				t.Errorf("after the job: %+v", lag)
			}
		})
	}
	if 10*hours[1] > 13*hours[0] {
		t.Errorf("%v bytes, want at most 1.3 times as many at ten times the age", hours)
	}
}

// TestCopyCatchesUp writes logs with random gaps of hours and days, and removes random parts of the copy. The
// lag is that of a full comparison, one run copies what is new, and a few more fill every hole.
func TestCopyCatchesUp(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newCopiedSite(t, 2), t.Context()
		s.history.Snapshot(2)
		s.check(s.daemons[0].fill(ctx))
		s.history.Names(1e7, 1e7) // dated by a clock that is years ahead
		for range 8 {
			from := object.Revision(time.Since(s.history.Began)/meter.Flush) + 1<<rng.IntN(16)
			to := from + object.Revision(rng.IntN(40))
			time.Sleep(time.Until(s.history.TimeOf(to)))
			s.history.Names(from, to)
			d, since := s.daemons[rng.IntN(3)], s.history.TimeOf(from)
			if lag := forge.Must(d.measure(ctx)); !lag.Since.Equal(since) {
				t.Fatalf("revisions %d to %d: %+v, want a lag since %v", from, to, lag, since)
			}
			s.check(d.fill(ctx))
			exact := copies.Gauge{Exact: true}
			if lag := forge.Must(exact.Measure(ctx, s.open(&s.first), s.open(&s.second))); lag.Waiting > 0 {
				t.Fatalf("after the job: %+v", lag)
			}
			all := s.segments(&s.first)
			if got := s.segments(&s.second); !slices.Equal(got, all) {
				t.Fatalf("the copy has %d of %d segments", len(got), len(all))
			}
			lost := all[rng.IntN(len(all)):]
			for _, key := range lost[:min(len(lost), 1+rng.IntN(20))] {
				s.check(s.second.Open(t).Delete(ctx, "main/"+key))
			}
			for range 4 {
				time.Sleep(10 * time.Minute)
				s.check(d.fill(ctx))
			}
			if got := s.segments(&s.second); !slices.Equal(got, all) {
				t.Fatalf("the copy has %d of %d segments after losing %s", len(got), len(all), lost[0])
			}
		}
	})
}
