package recorder

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
)

// behindSnapshot makes a log that ends before the newest snapshot. A compaction since then makes the
// snapshot's hash useless, so that only its notes can confirm it. It returns where the log ends.
func (r *rig) behindSnapshot(o Options) (line object.Timeline, end int64) {
	r.t.Helper()
	line = object.Timeline{Cluster: r.clusterID(), Cut: 1}
	if err := r.repo.Admit(r.t.Context(), line.Cluster, time.Now()); err != nil {
		r.t.Fatal(err)
	}
	r.publish(line, r.put(5), 1)
	run := r.start(o)
	end = r.put(5)
	run.waitStored(end)
	_ = run.stop()
	r.publish(line, r.put(5), 1)
	if _, err := r.cli.Compact(r.t.Context(), 2); err != nil {
		r.t.Fatal(err)
	}
	return line, end
}

// mustResume checks that a new recorder continues the log without a gap.
func (r *rig) mustResume(o Options, line object.Timeline, end int64) {
	r.t.Helper()
	run := r.start(o)
	run.waitState(Recording)
	last := r.put(5)
	run.waitStored(last)
	_ = run.stop()
	run.mustBeUntroubled()
	r.mustContinue(line, end, last)
}

// TestKilledBeforeManifest: a daemon that dies between a snapshot's notes and its manifest has replaced the
// notes of the snapshot before. That costs no revisions.
func TestKilledBeforeManifest(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o := r.options()
	line, end := r.behindSnapshot(o)
	r.put(5)
	r.describe(&object.Manifest{Timeline: line})
	r.mustResume(o, line, end)
}

// TestNotesUnreadOnce: a store that fails while the notes are read says nothing about the cluster.
func TestNotesUnreadOnce(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o := r.options()
	line, end := r.behindSnapshot(o)
	var failed atomic.Bool
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + r.dir})
	if err != nil {
		t.Fatal(err)
	}
	flaky := storetest.WithHooks(st, storetest.Hooks{Before: func(_ context.Context, op, key string) error {
		if strings.Contains(key, "end-sample") && failed.CompareAndSwap(false, true) {
			return storetest.DeadError(op, key)
		}
		return nil
	}})
	if o.Repo, err = repo.Open(t.Context(), flaky, "test"); err != nil {
		t.Fatal(err)
	}
	r.mustResume(o, line, end)
	if !failed.Load() {
		t.Error("the notes were not read")
	}
}
