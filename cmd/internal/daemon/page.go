package daemon

import (
	"cmp"
	"crypto/x509"
	"maps"
	"os"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/version"
	"etcd-steward/membership/pki/check"
)

// pageModel returns the content of the status page, from memory only.
func (s *state) pageModel() page.Model {
	m := page.Model{Now: time.Now(), Version: version.Get().Version}
	m.Host, _ = os.Hostname()
	if !s.reloaded().ok {
		m.Problem = badConfig
	}
	if r := s.fleet.Load(); r != nil {
		m.Fleet = r.view()
	}
	clusters := s.all()
	for _, name := range slices.Sorted(maps.Keys(clusters)) {
		c := page.Cluster{Name: name}
		h := clusters[name].watched()
		if h != nil {
			h.fillPage(&c, m.Now)
		}
		clusters[name].fillPage(&c, m.Now)
		m.Clusters = append(m.Clusters, c)
	}
	return m
}

// fillPage adds the backups, their findings, the jobs and the plan.
func (c *clusterState) fillPage(out *page.Cluster, now time.Time) {
	c.shown.noteView()
	c.shown.mu.Lock()
	out.Plan = c.shown.plan
	c.shown.mu.Unlock()
	out.Runs = c.pageRuns()
	out.Schedule = c.pageSchedule(now)
	c.mu.Lock()
	changes, backups, drills, newest := c.changes, c.held.page, c.held.drills, c.held.newest
	c.mu.Unlock()
	found, h := c.backupFindings(now), c.watched()
	for _, f := range found {
		out.Findings = append(out.Findings, h.pageFinding(since{Finding: f}))
	}
	if backups != nil {
		var live recorder.Status
		if changes != nil {
			live = changes.unbrokenSince(backups.Read, c.demands.all())
		}
		b := backups.extendedBy(live)
		b.Drills, out.Backups = drillChecks(drills), &b
		b.Unencrypted = newest != nil && !newest.Object.Encrypted()
		b.OnEtcdDisk, b.AfterBreak = len(ofKind(found, health.StoreShared)) > 0,
			len(ofKind(found, health.HistoryBreak)) > 0
		b.Standby = c.standby.pageModel()
		if d, failed := coord.StandingDrillFailure(drills); failed {
			b.FailedDrill = &drillChecks([]coord.Drill{d})[0]
		}
	}
}

// pageFinding also works if h is nil.
func (h *healthState) pageFinding(f since) page.Finding {
	levels := map[health.Severity]page.Level{
		health.Info: page.Info, health.Warning: page.Warning, health.Critical: page.Critical,
	}
	return page.Finding{
		Level: levels[f.Severity], Member: f.Member, Text: f.Text, Evidence: f.Evidence, Since: f.at,
		Next: f.Next, Runbook: runbookOf(f.Finding),
	}
}

// fillPage adds the members, their findings and the certificates.
func (h *healthState) fillPage(out *page.Cluster, now time.Time) {
	noQuorum := h.lacksQuorum()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.view == nil {
		return
	}
	agreed := h.view.Agreed()
	out.Survey = &page.Survey{At: h.view.At, Summary: h.view.State().String(), NoQuorum: noQuorum}
	up := h.view.Answering()
	written := slices.ContainsFunc(up, func(a *probe.Answer) bool { return a.Revision != 1 })
	out.Survey.Empty = len(up) > 0 && !written
	if agreed.Members == nil {
		out.Survey.Summary, agreed.Members = "as last known", h.members
	}
	for _, m := range agreed.Members {
		one := page.Member{Name: agreed.NameOf(m.ID), Role: agreed.Role(m)}
		if a := h.view.ByID(m.ID); a != nil {
			one.Up, one.Version, one.Lag = true, a.Version, a.Unapplied()
			one.Size, one.InUse, one.Quota = a.DBSize, a.DBInUse, a.Quota
		}
		out.Survey.Members = append(out.Survey.Members, one)
	}
	for _, f := range h.found {
		out.Findings = append(out.Findings, h.pageFinding(f))
	}
	all := slices.Clone(h.certificates)
	for _, a := range h.view.Answers {
		for _, c := range a.Certificates {
			all = append(all, health.Certificate{Where: "shown by " + a.Endpoint, Leaf: c})
		}
	}
	seen := map[string]bool{}
	for _, c := range all {
		if c.Leaf != nil && !seen[string(c.Leaf.Raw)] {
			seen[string(c.Leaf.Raw)] = true
			out.Certificates = append(out.Certificates, pageCertificate(c.Leaf, c.Where, now))
		}
	}
}

func pageCertificate(c *x509.Certificate, where string, now time.Time) page.Certificate {
	out := page.Certificate{Name: cmp.Or(c.Subject.CommonName, "unnamed"), Where: where, Expires: c.NotAfter}
	if p, due := check.Dates(c, false, now); due {
		levels := map[check.Level]page.Level{check.Warning: page.Warning, check.Critical: page.Critical}
		out.Level = levels[p.Level]
	}
	return out
}

// noteRunLocked remembers how an attempt has ended. It must be called while running is still set.
func (j *jobState) noteRunLocked(outcome page.Outcome, problem string) {
	run := page.Run{Ended: time.Now(), Outcome: outcome, Problem: problem, Backup: string(j.made)}
	j.made = ""
	if !j.running.IsZero() {
		run.Seconds = run.Ended.Sub(j.running).Seconds()
	}
	j.runs = append(j.runs, run)
	j.runs = slices.Delete(j.runs, 0, max(len(j.runs)-page.MaxRuns, 0))
}

// noteBackup remembers which backup the running attempt has stored.
func (j *jobState) noteBackup(id object.SnapshotID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.made = id
}

// pageRuns returns the last attempts of this daemon's jobs, and the snapshots that only the store shows:
// those of other masters, of a person, and of this daemon before its last start.
func (c *clusterState) pageRuns() (all []page.Run) {
	c.mu.Lock()
	jobs, held := maps.Clone(c.jobs), c.held
	c.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		all = append(all, jobs[name].lastRuns(name, held.host)...)
	}
	if held.page == nil {
		return all
	}
	own := all
	for _, stored := range held.page.taken {
		if !slices.ContainsFunc(own, func(r page.Run) bool { return r.Backup == stored.Backup }) {
			all = append(all, stored)
		}
	}
	return all
}

// snapshotRuns returns the runs that have made the listed snapshots.
func snapshotRuns(l *backup.Listing, h *timeline.History) (all []page.Run) {
	for _, row := range l.Backups[:min(len(l.Backups), page.MaxRuns)] {
		run := page.Run{
			Job: "snapshot", Host: row.Signed.Host, Ended: row.ID.Time(), Outcome: page.RunSucceeded,
			Backup: string(row.ID),
		}
		if file, isFile := h.ImportOf(row.ID); isFile && file.IsSupplied() {
			run.Job = "import"
		} else if row.MadeFrom != "" {
			run.Job = "compact"
		}
		if row.Good() {
			all = append(all, run)
		}
	}
	return all
}

// pageSchedule returns when this daemon takes its next snapshot.
func (c *clusterState) pageSchedule(now time.Time) page.Schedule {
	c.mu.Lock()
	j := c.jobs["snapshot"]
	c.mu.Unlock()
	if j == nil {
		return page.Schedule{}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return page.Schedule{Takes: true, Next: j.next, PausedUntil: c.pause.current(now).Until}
}

func (j *jobState) lastRuns(name, host string) []page.Run {
	j.mu.Lock()
	defer j.mu.Unlock()
	runs := slices.Clone(j.runs)
	for i := range runs {
		runs[i].Job, runs[i].Host = name, host
	}
	return runs
}

// ownRunbooks has the alert of each kind of finding that does not share one with all others of its severity.
var ownRunbooks = map[health.Kind]string{
	health.NoAnswer:        "EtcdQuorumLost",
	health.QuorumLost:      "EtcdQuorumLost",
	health.Divergence:      "EtcdDataDiffers",
	health.HistoryBreak:    "EtcdHistoryBreak",
	health.ClusterChanged:  "EtcdHistoryChanged",
	health.WentBack:        "EtcdHistoryChanged",
	health.AlarmCorrupt:    "EtcdAlarmRaised",
	health.AlarmNoSpace:    "EtcdAlarmRaised",
	health.HashUnknown:     "EtcdDataNotCompared",
	health.BackupMissing:   "EtcdBackupMissing",
	health.BackupStale:     "EtcdBackupTooOld",
	health.BackupDamaged:   "EtcdBackupDamaged",
	"alarm-other":          "EtcdAlarmRaised",
	"alarm-of-gone-member": "EtcdAlarmRaised",
	"fault-tolerance":      "EtcdNoFurtherFailure",
	"unreachable":          "EtcdMemberDown",
	"leader-flapping":      "EtcdLeaderFlaps",
	"lag":                  "EtcdApplyLag",
	"learner":              "EtcdLearnerStays",
	"quota":                "EtcdQuotaNear",
	"version-skew":         "EtcdVersionsDiffer",
	"clock":                "EtcdClockSkew",
	"certificate":          "EtcdCertificateExpires",
	"backup-store":         "EtcdBackupStoreDown",
	"record-lag":           "EtcdChangesNotRecorded",
	"record-gap":           "EtcdChangesGap",
	"copy-store":           "EtcdBackupCopyBehind",
	"copy-lag":             "EtcdBackupCopyBehind",
	"verify-old":           "EtcdBackupUnverified",
	"drill-failed":         "EtcdDrillFailed",
	"drill-old":            "EtcdDrillTooOld",
	"standby-diverged":     "EtcdStandbyDiverged",
	"job-failing":          "EtcdBackupJobFails",
}

// runbookOf returns the alert whose runbook applies to a finding; "" if there is none.
func runbookOf(f health.Finding) string {
	switch alert, isOwn := ownRunbooks[f.Kind]; {
	case f.Severity == health.Info:
		return ""
	case isOwn:
		return alert
	case f.Severity == health.Critical:
		return "EtcdCriticalFinding"
	case health.HasTrait(f.Kind, health.TraitWarningAlerts):
		return "EtcdBackupWarning"
	}
	return ""
}
