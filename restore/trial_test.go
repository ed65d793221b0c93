package restore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
	"etcd-steward/restore/datadir"
)

// TestSpare: the restore after a trial reads no data, and builds what one from the store does, whatever the
// trial's etcd has written. The database of another point or of a failed trial is not used.
func TestSpare(t *testing.T) {
	_, dir := folderRepo(t)
	ctx, cfg := t.Context(), store.Config{URL: "file://" + dir}
	w := newRecorded(t, "3.6", cfg)
	w.snapshot(t)
	earlier, last := w.putKey(t, "a"), w.putKey(t, "b")
	w.through(t, last)
	var reads atomic.Int64
	counted := storetest.WithHooks(forge.Must(store.Open(ctx, cfg)), storetest.Hooks{
		Before: func(_ context.Context, _, key string) error {
			if strings.Contains(key, ".zst") {
				reads.Add(1)
			}
			return nil
		},
	})
	prepare := func(rev int64, s *Spare) *Plan {
		o := w.options(t, point.Point{Revision: object.Revision(rev)})
		o.Repo, o.Spare = forge.Must(repotest.TrustingAnybody(repo.Open(ctx, counted, w.repo.Cluster()))), s
		o.InitialClusterToken, o.Clone = "same", true
		o.InitialCluster, o.Single, o.InitialAdvertisePeerURLs = "", true, []string{"http://127.0.0.1:1"}
		return forge.Must(Prepare(ctx, o))
	}
	want := forge.Must(forge.Must(prepare(last, nil).Execute(ctx)).Built())
	for _, c := range []struct {
		name   string
		tried  int64
		boot   error
		reused bool
	}{
		{"the same point", last, nil, true},
		{"another point", earlier, nil, false},
		{"a failed trial", last, errors.New("etcd has crashed"), false},
	} {
		spare := &Spare{}
		trial := prepare(c.tried, spare)
		if _, err := Try(ctx, trial, func(data string, _ *Trial) error {
			return errors.Join(os.Truncate(datadir.DBPath(data), 0), c.boot)
		}); !errors.Is(err, c.boot) {
			t.Fatalf("%s: %v", c.name, err)
		}
		if left := forge.Must(os.ReadDir(filepath.Dir(trial.DataDir))); len(left) > 0 {
			t.Errorf("%s: the trial has left %v", c.name, left)
		}
		p := prepare(last, spare)
		reads.Store(0)
		got := forge.Must(forge.Must(p.Execute(ctx)).Built())
		if got != want || (reads.Load() == 0) != c.reused || spare.file != nil {
			t.Errorf("%s: built %v with %d reads, leaving %+v; want %v", c.name, got, reads.Load(), spare, want)
		}
	}
}
