package main

import (
	"crypto/rand"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/integration/lab"
)

// TestPause checks that a pause postpones a due snapshot until it ends, but stops neither the change log nor
// the snapshot that the log needs.
func TestPause(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	pause := func(prefix string, length time.Duration) {
		now := time.Now()
		p := coord.Pause{Host: "m9", At: now, Until: now.Add(length), Reason: "disks"}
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

// TestDiskLimit checks that the limit reaches a snapshot and its verification. A slow machine can only make
// them take longer, so only lower bounds are checked.
func TestDiskLimit(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	large := make([]byte, 1<<20)
	rand.Read(large) // a snapshot is written only in compressed form
	if _, err := r.cli.Put(t.Context(), "large", string(large)); err != nil {
		t.Fatal(err)
	}
	d := r.start(settings{
		name: "a", schedule: yearly, verify: "@every 2s", identity: true, top: "limits: {disk: 512KiB/s}",
	})
	for _, pattern := range []string{
		`backup done.* stream_seconds=([0-9.]+)`, `msg=verified .*level=database ok=true.* seconds=([0-9.]+)`,
	} {
		found := regexp.MustCompile(pattern).FindStringSubmatch(d.awaitLog(2*time.Minute, pattern))
		if seconds, err := strconv.ParseFloat(found[1], 64); err != nil || seconds < 1.5 {
			t.Errorf("over 1 MiB was written too fast for 512 KiB/s: %s", found[0])
		}
	}
	d.noFailures("main")
	d.term()
}
