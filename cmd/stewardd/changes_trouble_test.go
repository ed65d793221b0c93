package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// recording returns the daemon that records.
func recording(t *testing.T, within time.Duration, all ...*stewardd) (found *stewardd) {
	t.Helper()
	lab.Eventually(t, within, "one of the daemons records", func() error {
		for _, d := range all {
			if v, _ := d.metric("steward_changes_state", "state=recording"); v == 1 {
				found = d
				return nil
			}
		}
		return errors.New("none does")
	})
	return found
}

// total returns the sum of a counter over its labels.
func (d *stewardd) total(name string) (sum float64) {
	for _, m := range d.families()[name].GetMetric() {
		sum += m.GetCounter().GetValue()
	}
	return sum
}

// TestChangesHandOver checks that one of three daemons records, that another one takes over when it is
// killed, and the third one at once when that is stopped. Then the watched member dies. The others report the
// progress, and no change is missing.
func TestChangesHandOver(t *testing.T) {
	lab.System(t)
	r := newRigOf(t, lab.S3Options{}, lab.EtcdOptions{Members: 3})
	var all []*stewardd
	for i := range 3 {
		all = append(all, r.start(settings{name: fmt.Sprint("master", i), schedule: yearly, changes: quick}))
		// A daemon that starts during another's snapshot looks for the result only 15 seconds later.
		all[0].awaitReady(30*time.Second, http.StatusOK, "ok")
	}
	one := recording(t, 30*time.Second, all...)
	first := r.put(1)
	one.awaitRecorded(30*time.Second, r.put(50))
	for _, d := range all {
		// Every daemon knows the progress, not only the one that records.
		d.awaitRecorded(30*time.Second, first)
		d.awaitReady(10*time.Second, http.StatusOK, "ok")
	}
	one.Kill()
	r.put(50)
	var left []*stewardd
	for _, d := range all {
		if d != one {
			left = append(left, d)
		}
	}
	two := recording(t, 30*time.Second, left...)
	two.awaitRecorded(30*time.Second, r.put(50))
	if v, _ := two.metric("steward_changes_turns_total"); v < 1 {
		t.Errorf("the second daemon took over %v times", v)
	}
	two.term()
	three := left[0]
	if three == two {
		three = left[1]
	}
	recording(t, 15*time.Second, three)

	line := regexp.MustCompile(`endpoint=(\S+)`).FindStringSubmatch(three.awaitLog(10*time.Second,
		`msg=recording .*endpoint=`))
	for i := range 3 {
		if r.etcd.Endpoint(i) == line[1] {
			r.etcd.Kill(i)
		}
	}
	last := r.put(50)
	three.awaitRecorded(60*time.Second, last)
	three.awaitMetric(10*time.Second, "steward_changes_reconnects_total", positive)
	if n := three.total("steward_changes_gaps_total"); n != 0 {
		t.Errorf("%v gaps", n)
	}
	three.term()
	r.mustHoldOn(r.alive(), "", first, last)
	if n := len(r.catalog("").Backups()); n != 1 {
		t.Errorf("%d full snapshots, want the one at the beginning", n)
	}
}

// alive returns a running member.
func (r *rig) alive() int {
	for i, m := range r.etcd.Members {
		select {
		case <-m.Proc.Done():
		default:
			return i
		}
	}
	return 0
}

// TestChangesStoreAway checks that recorded changes wait on disk while the store is unreachable, across a
// kill and a restart of the daemon, and that all of them are stored afterwards.
func TestChangesStoreAway(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly, changes: quick})
	d.awaitReady(30*time.Second, http.StatusOK, "ok")
	first := r.put(1)
	d.awaitRecorded(30*time.Second, r.put(20))

	r.s3.Kill()
	r.put(50)
	d.awaitMetric(60*time.Second, "steward_changes_spool_bytes", positive)
	d.awaitMetric(60*time.Second, "steward_changes_upload_failures_total", positive)
	d.awaitReady(90*time.Second, http.StatusServiceUnavailable, "main: changes: changes after revision ")
	d.Kill()
	r.put(50)
	d.run()
	last := r.put(50)
	d.awaitMetric(60*time.Second, "steward_changes_received_revision",
		func(v float64) bool { return v >= float64(last) })
	r.s3.Restart()
	d.awaitRecorded(90*time.Second, last)
	d.awaitReady(60*time.Second, http.StatusOK, "ok")
	d.awaitMetric(10*time.Second, "steward_changes_spool_bytes", is(0))
	if n := d.total("steward_changes_gaps_total"); n != 0 {
		t.Errorf("%v gaps", n)
	}
	d.term()
	r.mustHold("", first, last)
	r.noSecrets("the log", d.log())
}

// TestChangesCompacted checks that history that etcd compacts while no daemon runs is reported as a gap on
// every page, and followed by a full snapshot at once, after which everything can be restored again.
func TestChangesCompacted(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly, changes: quick})
	d.awaitReady(30*time.Second, http.StatusOK, "ok")
	before := r.put(20)
	d.awaitRecorded(30*time.Second, before)
	d.term()

	lost := r.put(30)
	if _, err := r.cli.Compact(t.Context(), lost-5); err != nil {
		t.Fatal(err)
	}
	d.run()
	d.awaitMetric(30*time.Second, "steward_changes_gaps_total", is(1), "reason=compacted")
	d.awaitMetric(30*time.Second, "steward_changes_snapshots_demanded_total", is(1), "reason=gap")
	d.awaitMetric(30*time.Second, "steward_repository_backups", is(2))
	d.awaitMetric(30*time.Second, "steward_changes_last_gap_timestamp_seconds", positive)
	d.awaitReady(30*time.Second, http.StatusOK, "ok")
	d.awaitLog(10*time.Second, `level=WARN msg="revisions not recorded" .*from=`+fmt.Sprint(before+1)+
		` .*reason=compacted`)
	first := r.put(1)
	last := r.put(20)
	d.awaitRecorded(30*time.Second, last)
	d.term()
	r.mustHold("", first, last)
	if w := r.held(""); int64(w.From) <= before+1 {
		t.Errorf("the gap after revision %d is hidden: window %+v", before, w)
	}
}

// TestChangesReload checks that SIGHUP starts, stops and reconfigures recording, and that a stop stores what
// was not flushed yet.
func TestChangesReload(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly})
	d.awaitMetric(30*time.Second, "steward_repository_backups", is(1))
	if _, ok := d.metric("steward_changes_state", "state=recording"); ok ||
		strings.Contains(d.log(), "recording") {
		t.Error("changes are recorded although the config disables it")
	}
	change := func(changes string) {
		t.Helper()
		s := d.settings
		s.changes = changes
		r.config(s)
		d.reload(1)
	}
	change(quick)
	d.awaitMetric(30*time.Second, "steward_changes_state", is(1), "state=recording")
	d.awaitReady(30*time.Second, http.StatusOK, "ok")
	first := r.put(1)
	d.awaitRecorded(30*time.Second, first)

	change("flush: 1h")
	d.awaitLog(30*time.Second, `msg="recording changes".*flush=1h`)
	d.awaitMetric(30*time.Second, "steward_changes_state", is(1), "state=recording")
	second := r.put(20)
	d.awaitMetric(30*time.Second, "steward_changes_received_revision",
		func(v float64) bool { return v >= float64(second) })
	change("enabled: false")
	lab.Eventually(t, 30*time.Second, "recording ends", func() error {
		if w := r.held(""); int64(w.To) < second {
			return fmt.Errorf("stored to %d of %d", w.To, second)
		}
		return nil
	})
	if _, ok := d.metric("steward_changes_state", "state=stopped"); ok {
		t.Error("metrics of a disabled change log")
	}
	r.put(20)
	change("flush: 1h")
	d.awaitMetric(30*time.Second, "steward_changes_state", is(1), "state=recording")
	last := r.put(20)
	d.awaitMetric(30*time.Second, "steward_changes_received_revision",
		func(v float64) bool { return v >= float64(last) })
	d.term()
	r.mustHold("", first, last)
}

// TestChangesCut restarts etcd with an older data directory. The timeline ends, the next one begins with a
// full snapshot at once, and both can be restored.
func TestChangesCut(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly, changes: quick})
	d.awaitReady(30*time.Second, http.StatusOK, "ok")
	d.awaitRecorded(30*time.Second, r.put(20))
	r.etcd.Stop(0)
	old, dir := filepath.Join(t.TempDir(), "old"), r.etcd.DataDir(0)
	if err := os.CopyFS(old, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	r.etcd.Restart(t, 0)
	r.etcd.WaitHealthy(t)
	ended := r.put(50)
	d.awaitRecorded(60*time.Second, ended)
	r.etcd.Stop(0)
	if err := errors.Join(os.Rename(dir, dir+".lost"), os.Rename(old, dir)); err != nil {
		t.Fatal(err)
	}
	r.etcd.Restart(t, 0)
	r.etcd.WaitHealthy(t)
	d.awaitMetric(60*time.Second, "steward_changes_snapshots_demanded_total", is(1), "reason=ended")
	d.awaitMetric(60*time.Second, "steward_repository_backups", is(2))
	d.awaitReady(60*time.Second, http.StatusOK, "ok")
	last := r.put(5)
	if last >= ended {
		t.Fatalf("the history was cut at %d, and is at %d: nothing was tested", ended, last)
	}
	lab.Eventually(t, 30*time.Second, "the new timeline is recorded", func() error {
		if w := r.held(""); w.Timeline.Cut != 2 || int64(w.To) < last {
			return fmt.Errorf("%+v", w)
		}
		return nil
	})
	d.term()
	w := r.held("")
	at, err := point.Locate(t.Context(), r.repo(""),
		point.Point{Revision: object.Revision(last), Timeline: w.Timeline},
		point.Options{Identities: []age.Identity{r.identity}})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "db")
	if _, err := at.Materialise(t.Context(), point.MaterialiseOptions{Path: path}); err != nil {
		t.Fatal(err)
	}
	at, err = point.Locate(t.Context(), r.repo(""), point.Point{Revision: object.Revision(ended)},
		point.Options{})
	if err != nil || at.Timeline.Cut != 1 {
		t.Errorf("the end of the old timeline: %+v, %v", at, err)
	}
}

// TestStandbyReadsOldMarkAgain: a daemon that waits for its turn does not report a lag that has ended.
func TestStandbyReadsOldMarkAgain(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly})
	d.awaitLog(time.Minute, "backup done")
	d.term()
	rp, end := r.repo(""), r.held("")
	turn := coord.LeaseClaim{Holder: "another", Tick: time.Now(), TTL: time.Hour}
	if _, _, err := coord.TakeLease(t.Context(), rp.Store(), "coordination/recorder.json", turn); err != nil {
		t.Fatal(err)
	}
	recordedAt := func(at time.Time) {
		mark := coord.Recorded{Timeline: end.Timeline, Highest: end.To, Through: end.To, Time: at}
		if err := rp.Marks().PutRecorded(t.Context(), mark); err != nil {
			t.Fatal(err)
		}
	}
	awaitLag := func(within time.Duration, want bool) {
		lab.Eventually(t, within, "the lag is reported only while it lasts", func() error {
			_, body, err := d.get("/readyz")
			if err == nil && strings.Contains(body, "not recorded for") != want {
				err = errors.New(body)
			}
			return err
		})
	}
	recordedAt(time.Now().Add(-24 * time.Hour))
	d = r.start(settings{name: "a", schedule: yearly, changes: "flush: 10s"})
	d.awaitLog(time.Minute, "store reachable")
	awaitLag(time.Minute, true)
	time.Sleep(3 * time.Second) // the jobs of the start read the mark too
	recordedAt(time.Now())
	awaitLag(30*time.Second, false)
}
