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

// TestCopiesRoles checks that a master that cannot read backups leaves the copy to a host with the restore
// role, and still sees the lag end.
func TestCopiesRoles(t *testing.T) {
	r := newRig(t, lab.S3Options{Accounts: true})
	r.giveRoles("backup", "restore")
	top := fmt.Sprintf(`copies: [{store: %s, schedule: "@every 2s"}]`, t.TempDir())
	const patience = 2 * time.Minute
	master := r.as("backup", settings{schedule: yearly, top: top})
	master.awaitMetric(patience, "steward_job_not_allowed", is(1), "task=copy-second")
	master.awaitMetric(patience, "steward_copy_lag_seconds", positive)
	r.as("restore", settings{schedule: "never", top: top}).awaitLog(patience, `msg=copied .*backups=1 `)
	master.awaitMetric(patience, "steward_copy_lag_seconds", is(0))
	master.noFailures("main")
}
