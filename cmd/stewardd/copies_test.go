package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo"
	"etcd-steward/integration/lab"
)

// TestCopies checks that one copy is filled and pruned on its schedules, with keys of its own, while another
// one is missing. That delays neither backups nor the first copy, and it is filled once it exists.
func TestCopies(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	other, disk := lab.StartS3(t, lab.S3Options{}), filepath.Join(r.dir, "disk")
	d := r.start(settings{name: "a", schedule: yearly, top: fmt.Sprintf(`copies:
- name: far
  store: %s
  s3: {endpoint: %q, ca_file: %s, access_key_id_file: %s, secret_access_key_file: %s}
  schedule: "@every 2s"
  prune: "@every 5s"
- {name: disk, store: %s, schedule: "@every 2s"}`, other.URL(), other.Endpoint, other.CA.File,
		r.write("far-access", other.Access, 0o600), r.write("far-secret", other.Secret, 0o600), disk)})
	const patience = 2 * time.Minute
	lab.Eventually(t, patience, "the backup is copied", func() error {
		far, err := copies.Open(t.Context(), other.StoreConfig(), "main", nil)
		var c *repo.Catalog
		if err == nil {
			c, err = far.Catalog(t.Context())
		}
		if err == nil && len(c.Backups()) == 0 {
			err = errors.New("it has none")
		}
		return err
	})
	d.awaitLog(patience, `msg=pruned .*job=prune-far`)
	d.awaitMetric(patience, "steward_copy_up", is(1), "copy=far")
	d.awaitMetric(patience, "steward_copy_lag_seconds", is(0), "copy=far")
	d.awaitMetric(patience, "steward_copy_up", is(0), "copy=disk")
	d.awaitMetric(patience, "steward_job_failures_total", positive, "task=copy-disk")
	d.awaitReady(patience, 200, "")

	if err := os.Mkdir(disk, 0o700); err != nil {
		t.Fatal(err)
	}
	d.awaitLog(patience, `msg=copied .*job=copy-disk .*backups=1 `)
	d.awaitMetric(patience, "steward_copy_lag_seconds", is(0), "copy=disk")
	d.term()
}
