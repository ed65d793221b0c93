package daemon

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// TestLogGrowth: whenever a daemon began to record, and however the log is folded, a snapshot is due just
// when the content after an old snapshot exceeds both the database and a small log.
func TestLogGrowth(t *testing.T) {
	rng, now := rand.New(rand.NewPCG(lab.Seed(t), 1)), time.Now()
	for range 200 {
		const plain, base = 8 << 20, 10
		sealed, age := int64(plain>>rng.IntN(12)), time.Duration(rng.IntN(4))*40*time.Minute
		m := &object.Manifest{ID: object.NewSnapshotID(now.Add(-age))}
		m.Database.Revision, m.Database.Size = base, rng.Int64N(100)*plain+plain/2
		var g logGrowth
		var own recorder.Status
		fold, takeover := object.Segment{First: 1, Last: base, Size: base * sealed}, rng.IntN(50)
		for i := range 120 {
			if i <= takeover || rng.IntN(10) == 0 {
				g.measure(m, []object.Segment{fold}, own)
			}
			if fold.Last, fold.Size = fold.Last+1, fold.Size+sealed; i < takeover {
				continue
			}
			own.Plain, own.Sealed = own.Plain+plain, own.Sealed+sealed
			want := age >= time.Hour && int64(i+1)*plain > max(m.Database.Size, 256<<20)
			if got := g.needsSnapshot(own, now); got != want {
				t.Fatalf("after %d segments, %d of others, database %d, age %v: due is %v", i+1, takeover,
					m.Database.Size, age, got)
			}
		}
	}
}

// TestExtraWork: three daemons that always want more do it once an hour, never in a pause or without
// a quorum, and miss no tick. A failure is not the job's.
func TestExtraWork(t *testing.T) {
	for i, failure := range []error{nil, errors.New("no space")} {
		synctest.Test(t, func(t *testing.T) {
			sleepUntil(t, "2026-11-20T00:00:00Z")
			st, ticks, extras, all := newStore(t), &history{}, &history{}, &history{}
			pauseEnds := time.Now().Add(150 * time.Minute)
			var runners []*runner
			for _, who := range []string{"m1", "m2", "m3"} {
				r := newRunner(t, st, who, job{
					schedule: parse(t, "0 */6 * * *", "UTC"),
					run:      func(context.Context) error { ticks.add(who); all.add(who); return nil },
					extra: &extraWork{
						isDue: func(time.Time) bool { return true },
						done: func(_ context.Context, now time.Time) (bool, error) {
							runs := all.all()
							return len(runs) == 0 || now.Sub(runs[len(runs)-1].at) < time.Hour, nil
						},
						run: func(context.Context) error { extras.add(who); all.add(who); return failure },
					},
				})
				hindered := func(context.Context) bool {
					return len(ticks.all()) > 0 && time.Now().Before(pauseEnds)
				}
				if i == 0 {
					r.paused = func(ctx context.Context, _ time.Duration) bool { return hindered(ctx) }
				} else {
					r.job.impaired = hindered
				}
				runners = append(runners, r)
			}
			runFor(11*time.Hour, runners...)
			if len(ticks.all()) != 2 || len(extras.all()) < 6 {
				t.Fatalf("ticks %v, extras %v", ticks.all(), extras.all())
			}
			earliest := pauseEnds
			for _, run := range extras.all() {
				if run.at.Before(earliest) {
					t.Errorf("extra work at %v, want none before %v", run.at, earliest)
				}
				earliest = run.at.Add(time.Hour)
			}
			for _, r := range runners {
				if len(r.state.failures) > 0 {
					t.Errorf("the job has failed: %v", r.state.failures)
				}
			}
		})
	}
}

// TestExtraIsNoTick: the retention would not keep an extra snapshot, so the schedule still takes its own.
func TestExtraIsNoTick(t *testing.T) {
	ctx, tick := t.Context(), time.Now()
	r := repository{forge.Must(repo.Open(ctx, newStore(t), "main")), slog.New(slog.DiscardHandler)}
	for _, isExtra := range []bool{true, false} {
		m, data := repotest.NewManifest(line, 5, tick)
		if isExtra {
			m.ID = m.ID.AsExtra()
			m.Object.Key = object.DataKey(line, 5, m.ID, true)
		}
		forge.Must(0, errors.Join(r.PutData(ctx, m, repotest.Source(data)), r.PutManifest(ctx, m)))
		if isDone := forge.Must(r.streamedSince(ctx, tick)); isDone == isExtra {
			t.Errorf("extra: %v, the tick is done: %v", isExtra, isDone)
		}
	}
}
