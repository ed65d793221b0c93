package main

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/marks"
	"etcd-steward/integration/lab"
)

// TestPause checks that a pause postpones a due snapshot until it ends, but stops neither the change log nor
// the snapshot that the log needs.
func TestPause(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	pause := func(prefix string, length time.Duration) {
		now := time.Now()
		p := marks.Pause{Host: "m9", At: now, Until: now.Add(length), Reason: "disks"}
		if err := r.repo(prefix).Marks().PutPause(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	const metric = "steward_paused_until_timestamp_seconds"
	pause("scheduled", time.Hour)
	pause("recording", time.Hour)
	scheduled := r.start(settings{
		name: "scheduled", prefix: "scheduled", schedule: yearly, top: "limits: {upload: 1MiB/s}",
	})
	recording := r.start(settings{
		name: "recording", prefix: "recording", schedule: yearly, changes: "flush: 1s",
	})
	scheduled.awaitMetric(time.Minute, metric, func(v float64) bool { return v > 0 })
	recording.awaitLog(time.Minute, "backup done")
	recording.awaitRecorded(time.Minute, r.put(3))
	if strings.Contains(scheduled.log(), "taking a backup") {
		t.Errorf("a backup was taken during the pause:\n%s", scheduled.log())
	}

	pause("scheduled", 0)
	scheduled.awaitLog(time.Minute, "backup done")
	scheduled.awaitMetric(time.Minute, metric, is(0))
	scheduled.term()
	recording.term()
}
