package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/integration/lab"
)

// awaitReady waits until /readyz returns a code and a text.
func (d *stewardd) awaitReady(within time.Duration, code int, text string) {
	d.t.Helper()
	lab.Eventually(d.t, within, fmt.Sprintf("/readyz says %d", code), func() error {
		got, body, err := d.get("/readyz")
		if err == nil && (got != code || !strings.Contains(body, text)) {
			err = fmt.Errorf("%d %q", got, body)
		}
		return err
	})
}

// TestStoreDown checks that every page reports an unreachable store, and that backups continue when it is
// back. No daemon needs a restart, not even one that was started meanwhile.
func TestStoreDown(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: "@every 5s"})
	d.awaitReady(30*time.Second, http.StatusOK, "ok")
	r.s3.Kill()
	d.awaitReady(90*time.Second, http.StatusServiceUnavailable, "main: store: ")
	late := r.start(settings{name: "late", schedule: "@every 5s"})
	d.awaitMetric(90*time.Second, "steward_store_errors_total", positive, "kind=unreachable")
	d.awaitMetric(90*time.Second, "steward_job_failures_total", positive, "task=snapshot",
		"reason=store-unreachable")
	if v, ok := d.metric("steward_store_up"); !ok || v != 0 {
		t.Errorf("steward_store_up is %v (exists: %t)", v, ok)
	}
	if code, _, err := d.get("/healthz"); err != nil || code != http.StatusOK {
		t.Errorf("/healthz: %d %v: an unreachable store is no reason to restart the daemon", code, err)
	}
	d.checkSpool()
	before := time.Now()
	r.s3.Restart()
	for _, d := range []*stewardd{d, late} {
		d.awaitMetric(90*time.Second, "steward_last_success_timestamp_seconds",
			func(v float64) bool { return v > float64(before.Unix()) })
		d.awaitReady(30*time.Second, http.StatusOK, "ok")
		d.term()
		r.noSecrets("the log", d.log())
	}
}

// TestEtcdDown checks that an unreachable etcd is reported by the age of the newest backup. The store is
// still read.
func TestEtcdDown(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: "@every 3s"})
	d.awaitReady(30*time.Second, http.StatusOK, "ok")
	r.etcd.Kill(0)
	d.awaitReady(60*time.Second, http.StatusServiceUnavailable, "main: the newest backup is ")
	d.awaitMetric(30*time.Second, "steward_job_failures_total", positive, "task=snapshot", "reason=etcd")
	if v, ok := d.metric("steward_store_up"); !ok || v != 1 {
		t.Errorf("steward_store_up is %v (exists: %t)", v, ok)
	}
	d.awaitLog(10*time.Second, `level=ERROR msg="attempt failed, .*job=snapshot.*hint=".+"`)
	r.etcd.Restart(t, 0)
	d.awaitReady(60*time.Second, http.StatusOK, "ok")
	d.term()
}

// TestStopInTheMiddle sends SIGTERM while a stream hangs. The daemon waits a little, cancels it, removes the
// spool, releases the tick, and exits with code 0.
func TestStopInTheMiddle(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	lab.Fill(t, r.etcd.Client(t), lab.FillOptions{Keys: 8000, ValueSize: 8 << 10, Prefix: "/large/"})
	for name, again := range map[string]bool{"grace": false, "a second SIGTERM": true} {
		t.Run(name, func(t *testing.T) {
			sub := *r
			sub.t = t
			prefix := strings.ReplaceAll(name, " ", "-")
			d := sub.start(settings{name: prefix, prefix: prefix, schedule: yearly})
			d.awaitStream(30 * time.Second)
			resume := r.etcd.Pause(t, 0)
			defer resume()
			if strings.Contains(d.log(), "backup done") {
				t.Fatal("the backup was faster than the pause: the test is too slow")
			}
			begun := time.Now()
			if err := d.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			if again {
				lab.Eventually(t, 9*time.Second, "the second SIGTERM takes effect", func() error {
					_ = d.Signal(syscall.SIGTERM)
					if !strings.Contains(d.log(), "cancelling running jobs") {
						return fmt.Errorf("not cancelled yet")
					}
					return nil
				})
			}
			d.awaitLog(20*time.Second, "cancelling running jobs")
			took := time.Since(begun)
			select {
			case <-d.Done():
			case <-time.After(termMax):
				t.Fatalf("still running %v after SIGTERM", time.Since(begun))
			}
			if err := d.Err(); err != nil {
				t.Errorf("ended with %v\n%s", err, d.Tail(2<<10))
			}
			if !again && took < 9*time.Second || again && took > 9*time.Second {
				t.Errorf("the jobs were cancelled after %s", took)
			}
			d.checkSpool()
			tick := time.Date(time.Now().Year(), 1, 1, 0, 0, 0, 0, time.Local)
			_, o, err := coord.TakeLease(t.Context(), sub.repo(prefix).Store(), "coordination/jobs/snapshot.json",
				coord.LeaseClaim{Holder: "test", Tick: tick, TTL: time.Minute})
			if err != nil || o != coord.LeaseMine && !strings.Contains(d.log(), "lease not released") {
				t.Errorf("the tick was not released: %s %v", o, err)
			}
		})
	}
}

// awaitStream waits until the daemon streams a snapshot: it has surveyed the members and opened the spool.
func (d *stewardd) awaitStream(within time.Duration) {
	d.t.Helper()
	lab.Eventually(d.t, within, "a snapshot is streamed", func() error {
		open, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", d.PID()))
		for _, fd := range open {
			if file, _ := os.Readlink(fd); strings.HasPrefix(file, d.spool+"/main/.steward-unnamed-") {
				return nil
			}
		}
		return errors.Join(errors.New("no spool is open"), err)
	})
}

// TestDamage checks that a scheduled verification finds a flipped bit, and that log, pages and metrics report
// it.
func TestDamage(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	first := r.start(settings{name: "a", schedule: yearly})
	first.awaitMetric(30*time.Second, "steward_repository_backups", is(1))
	first.term()
	entry := r.catalog("").Backups()[0]
	r.flipBit(entry.Data.Key)

	d := r.start(settings{name: "b", schedule: yearly, verify: "@every 5s", identity: true})
	d.awaitMetric(30*time.Second, "steward_verified_ok", is(0))
	d.awaitReady(30*time.Second, http.StatusServiceUnavailable, " is damaged: ")
	d.awaitMetric(30*time.Second, "steward_job_failures_total", positive, "task=verify-database",
		"reason=found-wanting")
	d.awaitLog(5*time.Second, `verification failed: backup `+string(entry.ID))
	d.term()
}

// TestDeep checks that a scheduled deep verification starts a real etcd in a child process, and exports how
// long the restore took.
func TestDeep(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly, deep: "@every 20s", identity: true})
	d.awaitMetric(120*time.Second, "steward_verified_timestamp_seconds", positive, "level=deep")
	if v, ok := d.metric("steward_verified_restore_seconds"); !ok || v <= 0 || v > 60 {
		t.Errorf("restore took %v s (exists: %t)", v, ok)
	}
	if v, ok := d.metric("steward_verified_ok"); !ok || v != 1 {
		t.Errorf("steward_verified_ok is %v (exists: %t)\n%s", v, ok, d.Tail(4<<10))
	}
	d.term()
}
