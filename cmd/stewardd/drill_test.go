package main

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/daemon"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// TestScheduledDrill checks that a master refuses drills unless they are allowed, and that another machine
// runs them and exports their results.
func TestScheduledDrill(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	const drills = `  drill: {schedule: "` + yearly + `"`
	master := settings{name: "m1", schedule: yearly, identity: true, listen: "127.0.0.1:1"}
	master.more = drills + "}"
	if err := daemon.Check(r.config(master)); fail.ExitCode(err) != fail.Unsafe ||
		!strings.Contains(fail.AdviceOf(err).String(), "allow_identity_on_master") {
		t.Errorf("on a master: %v", err)
	}
	master.more = drills + ", allow_identity_on_master: true}"
	if err := daemon.Check(r.config(master)); err != nil {
		t.Errorf("allowed on a master: %v", err)
	}

	m1 := r.start(settings{name: "m1", schedule: yearly})
	m1.awaitLog(3*time.Minute, "backup done")
	m1.term()
	d := r.start(settings{name: "other", schedule: "never", identity: true, more: drills + "}"})
	d.awaitMetric(3*time.Minute, "steward_drill_restore_seconds", func(v float64) bool { return v > 0 })
	if ok, _ := d.metric("steward_drill_ok"); ok != 1 {
		t.Errorf("steward_drill_ok is %v", ok)
	}
	d.noFailures("main")
	d.term()

	// The page agrees with steward health: a success with an earlier revision does not end a failure.
	newest, _ := r.catalog("").Newest()
	for _, report := range []coord.Drill{
		{Problem: "keys differ", Revision: newest.Revision + 1},
		{OK: true, Revision: newest.Revision, RestoreSeconds: 1},
	} {
		report.At, report.Host, report.Snapshot = time.Now(), "vault", newest.ID
		if err := r.repo("").Marks().PutDrill(t.Context(), report); err != nil {
			t.Fatal(err)
		}
	}
	d = r.start(settings{name: "viewer", schedule: yearly})
	d.awaitPage("failed-drill", "At risk", "The store has revision", "in doubt a drill failed",
		"a drill has failed: a restore would fail too")
	d.term()
}
