package main

import (
	"errors"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// TestPrintedURL gives a daemon the URL of its repository as the store.
func TestPrintedURL(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	first := r.start(settings{name: "a", schedule: yearly})
	first.awaitLog(time.Minute, "backup done")
	first.term()
	lab.Fill(t, r.cli, lab.FillOptions{Keys: 5, ValueSize: 10})
	r.start(settings{name: "a", prefix: "lab/main", schedule: "@every 2s", changes: "flush: 1s"})
	lab.Eventually(t, time.Minute, "a backup and a segment", func() error {
		if c := r.catalog("lab"); len(c.Backups()) < 2 || len(c.SegmentsOf(c.Backups()[0].Timeline)) == 0 {
			lab.Fill(t, r.cli, lab.FillOptions{Keys: 1, ValueSize: 10})
			return errors.New("not in the repository")
		}
		return nil
	})
	for info := range r.repo("lab").Store().List(t.Context(), "main/", "") {
		t.Errorf("%s is in a nested repository", info.Key)
	}
}
