package main

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// quick is the changes block of a daemon that records fast enough for a test.
const quick = "flush: 1s"

// put creates n revisions and returns the last one. It retries while a member dies or the leader changes.
func (r *rig) put(n int) (rev int64) {
	r.t.Helper()
	for i := range n {
		lab.Eventually(r.t, 30*time.Second, "etcd accepts a write", func() error {
			ctx, cancel := context.WithTimeout(r.t.Context(), 10*time.Second)
			defer cancel()
			resp, err := r.cli.Put(ctx, fmt.Sprintf("/put/%03d", i), time.Now().String())
			if err == nil {
				rev = resp.Header.Revision
			}
			return err
		})
	}
	return rev
}

// awaitRecorded waits until a daemon reports that a revision is in the store.
func (d *stewardd) awaitRecorded(within time.Duration, rev int64) {
	d.t.Helper()
	d.awaitMetric(within, "steward_changes_recorded_revision",
		func(v float64) bool { return v >= float64(rev) })
}

// held returns the last window of any-moment recovery on the newest timeline.
func (r *rig) held(prefix string) (w changelog.Window) {
	r.t.Helper()
	c := r.catalog(prefix)
	ws := changelog.Windows(changelog.SnapshotsOf(c), c.Segments)
	if len(ws) == 0 {
		r.t.Fatalf("nothing can be restored; %d snapshots, %d segments", len(c.Backups()), len(c.Segments))
	}
	return ws[len(ws)-1]
}

// rebuilt restores a revision from the repository alone, and returns its HashKV.
func (r *rig) rebuilt(prefix string, rev, compact object.Revision) uint32 {
	r.t.Helper()
	rp := r.repo(prefix)
	at, err := point.Locate(r.t.Context(), rp, point.Point{Revision: rev},
		point.Options{Identities: []age.Identity{r.identity}})
	if err != nil {
		r.t.Fatalf("revision %d: %v", rev, err)
	}
	path := filepath.Join(r.t.TempDir(), "db")
	if _, err := at.Materialise(r.t.Context(), point.MaterialiseOptions{Path: path}); err != nil {
		r.t.Fatalf("revision %d: %v", rev, err)
	}
	db, err := dbfile.Open(path)
	if err != nil {
		r.t.Fatal(err)
	}
	defer func() { _ = db.Close() }()
	hash, err := db.HashKV(r.t.Context(), rev, compact)
	if err != nil {
		r.t.Fatal(err)
	}
	return hash
}

// mustEqual checks that a revision restored from the repository has the HashKV of the live cluster.
func (r *rig) mustEqual(member int, prefix string, rev int64) {
	r.t.Helper()
	r.mustHash(prefix, rev, r.etcd.HashKV(r.t, member, rev))
}

func (r *rig) mustHash(prefix string, rev int64, live *clientv3.HashKVResponse) {
	r.t.Helper()
	if got := r.rebuilt(prefix, object.Revision(rev),
		object.Revision(max(0, live.CompactRevision))); got != live.Hash {
		r.t.Errorf("revision %d has the hash %08x after a restore, the member has %08x (compacted at %d)",
			rev, got, live.Hash, live.CompactRevision)
	}
}

// mustHold checks that every revision from first to last can be restored, and compares a few with the live
// cluster.
func (r *rig) mustHold(prefix string, first, last int64) {
	r.t.Helper()
	r.mustHoldOn(0, prefix, first, last)
}

// mustHoldOn is mustHold for a cluster of which only some members run.
func (r *rig) mustHoldOn(member int, prefix string, first, last int64) {
	r.t.Helper()
	if w := r.held(prefix); int64(w.From) > first || int64(w.To) < last {
		r.t.Fatalf("revisions %d to %d can be restored, want %d to %d", w.From, w.To, first, last)
	}
	for _, rev := range []int64{first, (first + last) / 2, last} {
		r.mustEqual(member, prefix, rev)
	}
}

// TestChanges checks that by default a daemon records every change into S3, takes the one full snapshot that
// recording needs, reports its progress also while the cluster is idle, and stores everything before it
// stops.
func TestChanges(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly, changes: quick})
	d.awaitLog(30*time.Second, `msg="recording changes".*flush=1s.*state-a/changes/main`)
	d.awaitMetric(30*time.Second, "steward_repository_backups", is(1))
	d.awaitReady(30*time.Second, http.StatusOK, "ok")
	first := r.put(1)
	d.awaitRecorded(30*time.Second, r.put(200))
	d.awaitMetric(10*time.Second, "steward_changes_state", is(1), "state=recording")
	if v, _ := d.metric("steward_changes_snapshots_demanded_total", "reason=first"); v != 1 &&
		!strings.Contains(d.log(), "recording interrupted") { // then the scheduled one came first
		t.Errorf("%v full snapshots were demanded initially", v)
	}
	if v, _ := d.metric("steward_repository_backups"); v != 1 {
		t.Errorf("%v full snapshots, want the one that the schedule and the change log share", v)
	}
	if v, _ := d.metric("steward_changes_events_total"); v < 200 {
		t.Errorf("%v events were recorded", v)
	}
	// Idle: nothing is written, but the time advances.
	segments, _ := d.metric("steward_changes_segments_total")
	idle := float64(time.Now().Add(2 * time.Second).Unix())
	d.awaitMetric(30*time.Second, "steward_changes_recorded_timestamp_seconds",
		func(v float64) bool { return v > idle })
	if v, _ := d.metric("steward_changes_segments_total"); v != segments {
		t.Errorf("%v segments after idling, %v before", v, segments)
	}
	last := r.put(20)
	d.awaitMetric(10*time.Second, "steward_changes_received_revision",
		func(v float64) bool { return v >= float64(last) })
	d.term()
	r.mustHold("", first, last)
	r.noSecrets("the log", d.log())
}
