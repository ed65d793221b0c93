package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
)

// newDiskSite returns a master whose store is a directory.
func newDiskSite(t *testing.T) *site {
	lab.SkipShort(t)
	t.Parallel()
	return newSite(t, lab.StartS3(t, lab.S3Options{}), fault{onDisk: true})
}

func (s *site) startRecording() {
	s.records = true
	s.startDaemon()
	s.daemon.awaitMetric(time.Minute, "steward_changes_state", is(1), "state=recording")
	s.daemon.awaitMetric(time.Minute, "steward_changes_recorded_revision", is(float64(s.put())))
	s.daemon.awaitReady(time.Minute, http.StatusOK, "")
}

// finding returns a finding that health must report.
func (s *site) finding(exit int, kind health.Kind) health.Finding {
	s.t.Helper()
	var got answer
	s.must(json.Unmarshal([]byte(s.steward(exit, "health --timeout 1m -o json")), &got))
	for _, f := range got.Findings {
		if f.Kind == kind {
			return f
		}
	}
	s.t.Fatalf("health reports no %s: %+v", kind, got.Findings)
	return health.Finding{}
}

// loseNewest deletes the newest backup while the daemon that has seen it is stopped.
func (s *site) loseNewest() {
	s.steward(0, "backup create")
	s.startDaemon()
	s.daemon.awaitReady(time.Minute, http.StatusOK, "")
	s.daemon.term()
	s.must(s.repo(s.name).Store().Delete(s.t.Context(), s.newest().Manifest.Key))
	s.must(os.RemoveAll(filepath.Join(s.s3.Dir, s.s3.Bucket, s.name, "main/coordination/findings")))
	s.finding(3, health.BackupLost)
}

// TestVanishedBackups deletes backups beside a running daemon. Neither its next snapshot nor a restart may
// end the alarm.
func TestVanishedBackups(t *testing.T) {
	const manifests = "store/main/*/snapshots/*/*.json"
	t.Parallel()
	for name, gone := range map[string]string{"store": "store/main", "manifests": manifests} {
		t.Run(name, func(t *testing.T) {
			s := newDiskSite(t)
			s.startRecording()
			paths, _ := filepath.Glob(filepath.Join(s.dir, gone))
			for _, path := range paths {
				s.must(os.Rename(path, filepath.Join(s.dir, filepath.Base(path))))
			}
			lab.Eventually(t, time.Minute, "the daemon takes a snapshot", func() error {
				if all, _ := filepath.Glob(filepath.Join(s.dir, manifests)); len(all) == 0 {
					return os.ErrNotExist
				}
				return nil
			})
			s.daemon.term()
			s.startDaemon()
			s.daemon.awaitReady(time.Minute, http.StatusServiceUnavailable, "backups lost: ")
			s.finding(3, health.BackupLost)

			s.steward(0, "backup create --adopt")
			s.must(s.daemon.Signal(syscall.SIGHUP)) // spares the wait for its next listing
			s.daemon.awaitReady(time.Minute, http.StatusOK, "")
		})
	}
}

func TestLostKey(t *testing.T) {
	s := newDiskSite(t)
	s.pins = fmt.Sprintf("%q", s.signedRepo().Trust().Pins()[0].Pin)
	s.must(os.Remove(filepath.Join(s.dir, "key")))
	s.steward(0, "backup verify") // makes a key that signs no backups
	s.steward(0, "health --timeout 1m")

	s.startDaemon()
	s.daemon.awaitMetric(time.Minute, "steward_health_findings", is(1), "kind=key-untrusted", "severity=warning")
	s.pins += ", " + regexp.MustCompile(`".*"`).FindString(s.finding(3, "key-untrusted").Next.String())
	s.steward(0, "health --timeout 1m")
}

func TestDeletedKeys(t *testing.T) {
	s := newDiskSite(t)
	for i := range 30 {
		_, err := s.cli.Put(t.Context(), fmt.Sprint("/app/", i), "v")
		s.must(err)
	}
	advises := func(revision int64) {
		t.Helper()
		lab.Eventually(t, time.Minute, "health advises the revision", func() error { // it skips a slow member
			out := s.steward(0, "health --timeout 1m -o json")
			if !strings.Contains(out, fmt.Sprintf("--to-revision %d ", revision)) {
				return fmt.Errorf("want revision %d in %s", revision, out)
			}
			return nil
		})
	}
	backedUp := s.put()
	s.steward(0, "backup create")
	last := s.put()
	_, err := s.cli.Delete(t.Context(), "/app/", clientv3.WithPrefix())
	s.must(err)
	now := s.put()
	advises(last)

	s.steward(0, "backup create")
	_, err = s.cli.Compact(t.Context(), now)
	s.must(err)
	advises(backedUp)
}

// TestRestoreAwaitsSpool: after an outage of the store and the loss of etcd, a restore has every change.
func TestRestoreAwaitsSpool(t *testing.T) {
	s := newDiskSite(t)
	s.startRecording()
	store := filepath.Join(s.dir, "store")
	s.must(os.Rename(store, store+".away"))
	last := s.put()
	s.daemon.awaitMetric(time.Minute, "steward_changes_upload_failures_total", func(n float64) bool { return n > 0 })
	s.daemon.term()
	s.etcd.Kill(0)
	s.must(os.Rename(store+".away", store))
	restore := fmt.Sprintf("restore data-dir --yes --data-dir %s/restored --identity %s -o json", s.dir,
		s.write("identity", s.identity.String(), 0o600))
	s.steward(4, restore)
	s.startDaemon()
	s.daemon.awaitMetric(time.Minute, "steward_changes_upload_failures_total", func(float64) bool { return true })
	var restored struct{ Revision int64 }
	s.must(json.Unmarshal([]byte(s.steward(0, restore)), &restored))
	if restored.Revision != last {
		t.Errorf("restored revision %d, want %d", restored.Revision, last)
	}
}

func TestChangesLeftInSpool(t *testing.T) {
	s := newDiskSite(t)
	s.startRecording()
	store := filepath.Join(s.dir, "store")
	s.must(os.Rename(store, store+".away"))
	last := s.put()
	s.daemon.awaitMetric(time.Minute, "steward_changes_upload_failures_total", func(n float64) bool { return n > 0 })
	s.daemon.term()
	s.finding(3, "record-spooled")
	s.must(os.Rename(store+".away", store))
	if f := s.finding(3, "record-spooled"); !strings.Contains(f.Evidence, fmt.Sprintf("revision %d ", last)) {
		t.Errorf("%q, want revision %d", f.Evidence, last)
	}
	s.startRecording()
	s.daemon.term()
	s.steward(0, "health --timeout 1m")
}
