package recorder_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
	"etcd-steward/internal/probe"
)

// TestSpooledThrough reads what a real recorder leaves in its spool while the store is unreachable.
func TestSpooledThrough(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "spool")
	if got := recorder.SpooledThrough(dir); len(got) != 0 {
		t.Errorf("a missing directory has %v", got)
	}
	timeline, last := recordDuringOutage(t, dir)
	want := map[object.Timeline]object.Revision{timeline: last}
	if got := recorder.SpooledThrough(dir); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	files, err := os.ReadDir(dir)
	must(t, err)
	for _, f := range files {
		path := filepath.Join(dir, f.Name())
		must(t, os.Rename(path, path+".damaged"))
	}
	if got := recorder.SpooledThrough(dir); len(got) != 0 {
		t.Errorf("damaged files count: %v", got)
	}
}

// recordDuringOutage leaves two segments in the spool directory, and returns where they end.
func recordDuringOutage(t *testing.T, dir string) (object.Timeline, object.Revision) {
	t.Helper()
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	client := etcd.Client(t)
	put := func() object.Revision {
		answer, err := client.Put(t.Context(), "key", "value")
		must(t, err)
		return object.Revision(answer.Header.Revision)
	}

	var down atomic.Bool
	files, _ := repotest.FileStore(t)
	flaky := storetest.WithHooks(files, storetest.Hooks{
		Before: func(_ context.Context, op, key string) error {
			if down.Load() {
				return storetest.DeadError(op, key)
			}
			return nil
		},
	})
	r, err := repo.Open(t.Context(), flaky, "test")
	must(t, err)
	recorder, err := recordtest.Start(recorder.Options{
		Repo: r, SpoolDir: dir,
		Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: etcd.Endpoints()}},
	})
	must(t, err)
	t.Cleanup(func() { _ = recorder.Stop() })
	must(t, recorder.Wait(t.Context(), put()))

	down.Store(true)
	var last object.Revision
	for segments := int64(1); segments <= 2; segments++ {
		last = put()
		lab.Eventually(t, 20*time.Second, "the segment waits for the store", func() error {
			if waiting := recorder.Status().Waiting; waiting < segments {
				return fmt.Errorf("%d segments wait", waiting)
			}
			return nil
		})
	}
	timeline := recorder.Status().Timeline
	_ = recorder.Stop() // it may report the outage
	return timeline, last
}

// TestReleasedSpoolName: a recorder must still find the files that an earlier release has left.
func TestReleasedSpoolName(t *testing.T) {
	name := "6ba947fb5b6610cd-1_changes_2026-12-28_0000000000000004-0000000000000008-" +
		"01MAYA741AT4E79G61NPJJ3Y64.chg.zst.age~" + strings.Repeat("ab", 32)
	seg, sum, err := recorder.ParseSpoolFileName(name)
	must(t, err)
	if seg.First != 4 || seg.Last != 8 || recorder.SpoolFileName(seg.Key, sum) != name {
		t.Errorf("got %+v with the hash %x", seg, sum)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
