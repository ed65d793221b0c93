package main

import (
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// TestDeletedSegment checks that a gap after the newest snapshot causes a snapshot. The prunes make the
// daemon read the store more often than every five minutes.
func TestDeletedSegment(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "m1", schedule: yearly, prune: "@every 2s", changes: quick})
	d.awaitLog(time.Minute, "msg=recording ")
	d.awaitLog(time.Minute, "backup done")
	d.awaitLog(time.Minute, "msg=pruned")
	d.awaitRecorded(time.Minute, r.put(1))
	segments := r.catalog("").Segments
	last := r.put(1)
	d.awaitRecorded(time.Minute, last)
	st := openRepoAt(t, r.s3.StoreConfig()).Store()
	if err := st.Delete(t.Context(), segments[len(segments)-1].Key); err != nil {
		t.Fatal(err)
	}
	d.awaitLog(2*time.Minute, "full snapshot demanded.*reason=damaged")
	r.awaitBackupOf(last)
}
