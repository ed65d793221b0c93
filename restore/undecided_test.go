package restore

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// TestUndecided: the functions that act on a point refuse what the commands refuse, and offer the histories.
func TestUndecided(t *testing.T) {
	var (
		old      = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
		wiped    = object.Timeline{Cluster: repotest.ClusterA, Cut: 2}
		restored = object.Timeline{Cluster: repotest.ClusterB, Cut: 1}
		reached  = map[object.Timeline]object.Revision{old: 50, wiped: 3, restored: 1000}
	)
	type lines = []object.Timeline
	for name, c := range map[string]struct{ backedUp, recorded, choices lines }{
		"a break":                     {lines{old, wiped}, nil, lines{old, wiped}},
		"a break without a backup":    {lines{old}, lines{old, wiped}, nil},
		"a restore":                   {lines{old, restored}, lines{old, restored}, nil},
		"a restore that was given up": {lines{old, restored}, lines{restored, old}, lines{restored, old}},
		"a restore without a backup":  {lines{old}, lines{old, restored}, lines{old}},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, at, to := t.Context(), time.Now().Add(-time.Hour), filepath.Join(t.TempDir(), "new")
			r := forge.Must(repotest.TrustingAnybody(repo.Open(ctx, repotest.StoreOf(t), "main")))
			forge.Must(0, r.AddSuccessor(ctx, repo.Successor{
				ClusterID: restored.Cluster, Timeline: old, Revision: 40, NewRevision: 1000, Restored: at,
			}))
			for _, line := range c.backedUp {
				repotest.TakeBackup(t, r, line, reached[line], at)
				at = at.Add(time.Minute)
			}
			for _, line := range c.recorded {
				forge.Must(0, r.Marks().PutRecorded(ctx,
					coord.Recorded{Timeline: line, Highest: reached[line], Through: reached[line], Time: at}))
				at = at.Add(time.Minute)
			}
			errs := map[string]error{}
			_, errs["Export"] = backup.Export(ctx, backup.ExportOptions{Repo: r, To: to})
			_, errs["Compact"] = backup.Compact(ctx, backup.CompactOptions{Repo: r, Unencrypted: true})
			_, errs["Prepare"] = Prepare(ctx, Options{
				Repo: r, DataDir: to, Name: "m1", Single: true, InitialAdvertisePeerURLs: []string{"http://127.0.0.1:1"},
			})
			for call, err := range errs {
				var got lines
				open, ok := errors.AsType[*point.UndecidedError](err)
				if ok && fail.ExitCode(err) == fail.Unsafe {
					for _, choice := range open.Choices {
						l, _, err := point.Choose(ctx, r, choice.Point, point.Options{})
						got = append(got, forge.Must(l, err).Timeline)
					}
				}
				if !slices.Equal(got, c.choices) {
					t.Errorf("%s offers %v, want %v: %v", call, got, c.choices, err)
				}
			}
		})
	}
}

// TestFirstMark: until a recorder's mark has a time, its segments show that it is at work.
func TestFirstMark(t *testing.T) {
	ctx, now := t.Context(), time.Now()
	r := forge.Must(repotest.TrustingAnybody(repo.Open(ctx, repotest.StoreOf(t), "main")))
	old := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	restored := object.Timeline{Cluster: repotest.ClusterB, Cut: 1}
	repotest.TakeBackup(t, r, old, 50, now.Add(-time.Hour))
	key := object.SegmentKey(restored, 1001, 1001, object.NewSnapshotID(now.Add(-time.Second)), false)
	repotest.PutRaw(t, r.Store(), key, make([]byte, 200))
	forge.Must(0, errors.Join(
		r.Marks().PutRecorded(ctx, coord.Recorded{Timeline: restored, Highest: 1000}),
		r.AddSuccessor(ctx, repo.Successor{
			ClusterID: restored.Cluster, Timeline: old, Revision: 40, NewRevision: 1000, Restored: now,
		})))
	if _, ok := errors.AsType[*point.UndecidedError](point.CheckDecided(ctx, r, point.Point{})); !ok {
		t.Error("the timeline that the cluster has left is restored without a question")
	}
	for later, want := range map[time.Duration]bool{0: true, time.Hour: false} {
		_, err := point.Locate(ctx, r, point.Point{Time: now}, point.Options{Now: now.Add(later)})
		if errors.Is(err, point.ErrNotYet) != want {
			t.Errorf("%s later: %v", later, err)
		}
	}
}
