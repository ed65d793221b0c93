package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

// A fault happens to a cluster with three verified backups. The other fields are what must show then.
type fault struct {
	name    string
	members int
	onDisk  bool // the store is a directory
	happen  func(*site)

	findings string // in health, backup list, fleet, /status.json, the metrics and the page
	exit     int    // of health and fleet
	notReady string
	verdict  string // of the page
	page     []string
	state    checkup.FleetState
	message  string
	alerts   string
	remedy   string // a command that health advises, after which it exits with 0
}

var faults = []fault{
	{name: "nothing", happen: func(*site) {}, verdict: "Protected", state: checkup.FleetUnpinned},
	{
		name: "snapshot", happen: func(s *site) {
			s.damage(s.newest().Data.Key)
			s.verify = yearly // the daemon finds it
		},
		findings: "critical verify-failed", exit: 3, notReady: " is damaged: ", verdict: "At risk",
		state: checkup.FleetCritical, message: "CRITICAL verify-failed", alerts: "EtcdBackupDamaged",
	},
	{
		name: "segment", happen: func(s *site) { s.damageSegment(); s.records = false },
		findings: "critical verify-failed", exit: 3, notReady: "the change log is damaged", verdict: "At risk",
		state: checkup.FleetCritical, message: "CRITICAL verify-failed", alerts: "EtcdBackupDamaged",
	},
	{
		name: "segment-and-new-snapshot", happen: (*site).damageSegment, // ready only by a snapshot on demand
		findings: "critical verify-failed", exit: 3, verdict: "At risk",
		state: checkup.FleetCritical, message: "CRITICAL verify-failed", alerts: "EtcdBackupDamaged",
	},
	{
		name: "break", happen: (*site).loseData,
		findings: "critical history-break", exit: 3, verdict: "At risk", state: checkup.FleetCritical,
		message: "CRITICAL history-break", alerts: "EtcdHistoryBreak", remedy: "backup create --adopt",
		page: []string{"etcd is empty", "Before the break: revision 4 ", "2 histories", "Another history"},
	},
	{
		name: "lost", happen: (*site).loseNewest,
		findings: "critical backup-lost", exit: 3, notReady: "backups lost: ", verdict: "At risk",
		state: checkup.FleetCritical, message: "CRITICAL backup-lost", alerts: "EtcdCriticalFinding",
		remedy: "backup create --adopt",
	},
	{
		name:     "retention",
		happen:   func(s *site) { pruning.NoteDenied(s.t.Context(), s.signedRepo(), time.Now()) },
		findings: "warning retention", exit: 3, verdict: "Needs attention", state: checkup.FleetWarning,
		message: "WARNING retention", alerts: "EtcdBackupWarning",
	},
	{
		name: "bare-members", members: 3, happen: func(s *site) {
			key := object.KitName{Host: "one", ID: object.NewSnapshotID(time.Now()), Manifest: true}.Key()
			repotest.PutRaw(s.t, s.signedRepo().Store(), key, []byte("kits are counted by their names"))
		},
		findings: "info daemon-none, info kit-none", verdict: "Protected", state: checkup.FleetUnpinned,
	},
	{
		name: "silent-daemon", happen: func(s *site) {
			other := s.repo(s.name).Trusting(repotest.NewHost(s.t, "other").Policy())
			s.must(other.Marks().PutFindings(s.t.Context(),
				coord.DaemonFindings{Host: "other", At: time.Now().Add(-4 * time.Hour)}))
		},
		findings: "warning daemon-silent", exit: 3, verdict: "Needs attention", state: checkup.FleetWarning,
		message: "WARNING daemon-silent", alerts: "EtcdBackupWarning",
	},
	{
		name: "unsigned", happen: func(s *site) {
			_, err := backup.Create(s.t.Context(), backup.CreateOptions{
				Repo: s.repo(s.name), Host: "old",
				Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: s.etcd.Endpoints()}},
				Spool: snapshot.SpoolOptions{
					Dir:        filepath.Join(s.dir, "old-spool"),
					Recipients: []age.Recipient{s.identity.Recipient()},
				},
			})
			s.must(err)
			s.schedule, s.prune = "never", yearly // or the schedule takes a signed one
		},
		findings: "warning signature", exit: 3, verdict: "Needs attention", state: checkup.FleetWarning,
		message: "WARNING signature", alerts: "EtcdBackupWarning", remedy: "backup create",
	},
	{
		name: "same-disk", onDisk: true, happen: func(*site) {},
		findings: "info store-shared", verdict: "On one disk", state: checkup.FleetUnpinned,
	},
	{
		name: "unreadable", happen: func(s *site) { s.write("secret", "another-secret", 0o600) },
		findings: "warning backup-store", exit: 3, notReady: "main: store: ", verdict: "Needs attention",
		message: "WARNING backup-store", alerts: "EtcdBackupMissing, EtcdBackupStoreDown",
	},
}

// TestOneJudge crosses every fault with every place that shows the state of the backups. The alert rules need
// promtool, so only `make test-system` checks them.
func TestOneJudge(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: starts real etcds and a real S3 server")
	}
	t.Parallel()
	s3, thorough := lab.StartS3(t, lab.S3Options{}), lab.Thorough()
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, s3, f)
			f.happen(s)
			s.startDaemon()
			s.checkDaemon()
			s.checkCommands()
			if thorough {
				s.checkAlerts()
			}
			if f.remedy != "" {
				s.hook.await(t, f.message)
				s.followRemedy()
			}
			s.checkMessages()
		})
	}
}

func (s *site) damage(key string) {
	path := filepath.Join(s.s3.Dir, s.s3.Bucket, s.name, "main", key)
	data, err := os.ReadFile(path)
	s.must(err)
	data[len(data)/2] ^= 1
	s.must(os.WriteFile(path, data, 0o600))
}

// damageSegment damages the change log after the newest backup, and lets a verification find that.
func (s *site) damageSegment() {
	s.records = true
	s.startDaemon()
	s.daemon.awaitMetric(time.Minute, "steward_changes_state", is(1), "state=recording")
	s.daemon.awaitMetric(time.Minute, "steward_changes_recorded_revision", is(float64(s.put())))
	s.daemon.term()
	s.damage(s.catalog(s.name).Segments[0].Key)
	s.steward(3, "backup verify")
	if list := s.steward(0, "backup list"); !strings.Contains(list, "\nDAMAGED ") {
		s.t.Errorf("backup list promises any moment:\n%s", list)
	}
}

// loseData starts etcd without its data. health must notice that before anything of it is stored.
func (s *site) loseData() {
	s.etcd.Kill(0)
	s.must(os.RemoveAll(s.etcd.Members[0].DataDir))
	s.etcd.Restart(s.t, 0)
	s.etcd.WaitHealthy(s.t)
	if out := s.steward(3, "health --timeout 1m"); !strings.Contains(out, "went backwards from 4 to 1") {
		s.t.Errorf("health does not compare etcd with its backups:\n%s", out)
	}
	s.steward(0, "backup create")
}
