package daemon

import (
	"cmp"
	"crypto/x509"
	"maps"
	"os"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/recorder"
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
		Next: h.firstAdvice(f.Finding), Runbook: runbookOf(f.Finding),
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
