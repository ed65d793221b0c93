package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/daemon"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// TestStandby checks that a master refuses a standby unless it is allowed, and that another machine follows
// the change log after a pause, proves it, and reports a divergence that it finds at its start.
func TestStandby(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	block := fmt.Sprintf("  standby: {dir: %s/standby", r.dir)
	master := settings{name: "m1", schedule: yearly, identity: true, listen: "127.0.0.1:1", more: block + "}"}
	if err := daemon.Check(r.config(master)); fail.ExitCode(err) != fail.Unsafe ||
		!strings.Contains(fail.AdviceOf(err).String(), "standby.allow_identity_on_master") {
		t.Errorf("on a master: %v", err)
	}
	master.more = block + ", allow_identity_on_master: true}"
	if err := daemon.Check(r.config(master)); err != nil {
		t.Errorf("allowed on a master: %v", err)
	}

	m1 := r.start(settings{name: "m1", schedule: yearly, changes: "flush: 1s, proof: 1s"})
	m1.awaitLog(3*time.Minute, "backup done")
	first := r.put(5)
	lab.Eventually(t, 3*time.Minute, "a proof", func() error {
		if at, _ := m1.metric("steward_changes_proof_revision"); int64(at) < first {
			return fmt.Errorf("at %v", at)
		}
		return nil
	})
	m1.awaitRecorded(3*time.Minute, r.put(1)) // a proof is stored with the next segment
	other := settings{name: "other", schedule: "never", identity: true, changes: "flush: 1s"}
	other.more = block + "}"
	pause := func(length time.Duration) {
		now := time.Now()
		p := coord.Pause{Host: "m9", At: now, Until: now.Add(length), Reason: "disks"}
		if err := r.repo("").Marks().PutPause(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	pause(time.Hour)
	d := r.start(other)
	d.awaitLog(time.Minute, "scheduled jobs paused")
	m1.awaitRecorded(3*time.Minute, r.put(1))
	if _, err := os.Stat(r.dir + "/standby"); err == nil {
		t.Errorf("the standby was begun during a pause:\n%s", d.log())
	}
	pause(0)
	d.awaitMetric(3*time.Minute, "steward_standby_proven_revision",
		func(v float64) bool { return int64(v) >= first })
	last := r.put(5)
	d.awaitMetric(10*time.Minute, "steward_standby_revision",
		func(v float64) bool { return int64(v) == last })
	d.awaitPage("standby", fmt.Sprintf("standby at revision %d, verified", last))
	d.noFailures("main")
	d.term()
	m1.term()

	const path = "standby/main/state.json"
	state, err := os.ReadFile(r.dir + "/" + path)
	if err != nil {
		t.Fatal(err)
	}
	r.write(path, strings.Replace(string(state), `"status":{`,
		`"status":{"divergence":{"revision":7,"hash_kv":1,"member_hash_kv":2,"member_id":3},`, 1), 0o600)
	d = r.start(other)
	d.awaitMetric(time.Minute, "steward_standby_diverged", func(v float64) bool { return v == 1 })
	d.awaitPage("diverged", "At risk", "is 00000001, but member 3 reported 00000002")
	d.term()
}
