package daemon

import (
	"cmp"
	"crypto/x509"
	"maps"
	"os"
	"slices"
	"time"

	"etcd-steward/backup/changes/record"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/internal/page"
	"etcd-steward/internal/version"
	"etcd-steward/membership"
	"etcd-steward/membership/health"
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
		if h := clusters[name].watched(); h != nil {
			h.fillPage(&c, m.Now)
		}
		clusters[name].fillPage(&c, m.Now)
		m.Clusters = append(m.Clusters, c)
	}
	return m
}

// fillPage adds the backups, their findings and the plan.
func (c *clusterState) fillPage(out *page.Cluster, now time.Time) {
	c.shown.noteView()
	c.shown.mu.Lock()
	backups, found := c.shown.backups, c.shown.found
	out.Plan = c.shown.plan
	c.shown.mu.Unlock()
	c.mu.Lock()
	changes, storeErr, drills := c.changes, c.storeErr, c.held.drills
	found = slices.Concat(found, copyFindings(c.copies, now), c.standby.findings(now))
	c.mu.Unlock()

	addWarning := func(text, evidence, next string) {
		out.Findings = append(out.Findings, page.Finding{
			Level: page.Warning, Text: text, Evidence: evidence, Next: next,
			Commands: membership.Commands(next),
		})
	}
	if storeErr != nil {
		addWarning("the store cannot be read: restore points are shown as last listed", storeErr.Error(),
			cmp.Or(hint(storeErr), "steward backup list"))
	}
	if changes != nil {
		for _, why := range changes.notReady(now, c.demands.all()) {
			addWarning("the change log cannot be relied on", why, "steward health")
		}
	}
	for _, f := range found { // except those that are known more recently, above
		if (f.Kind != "record-lag" || changes == nil) && (f.Kind != "backup-store" || storeErr == nil) {
			out.Findings = append(out.Findings, pageFinding(since{Finding: f}))
		}
	}
	if backups != nil {
		var live record.Status
		if changes != nil {
			live = changes.unbrokenSince(backups.Read, c.demands.all())
		}
		b := backups.extendedBy(live)
		b.Drills, out.Backups = drillChecks(drills), &b
		b.Standby = c.standby.pageModel()
		if d, failed := marks.StandingFailure(drills); failed {
			b.FailedDrill = &drillChecks([]marks.Drill{d})[0]
		}
	}
}

// copyFindings judges the last comparisons as `steward health` does.
func copyFindings(all map[string]copyState, now time.Time) []health.Finding {
	in := health.Input{Now: now}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		s := all[name]
		c := health.Copy{Name: name, Store: "the copy", Err: s.err, Limit: s.limit}
		if s.lag != nil {
			c.Waiting, c.Since = s.lag.Waiting, s.lag.Since
		}
		in.Copies = append(in.Copies, c)
	}
	return health.Judge(in)
}

func pageFinding(f since) page.Finding {
	levels := map[health.Severity]page.Level{
		health.Info: page.Info, health.Warning: page.Warning, health.Critical: page.Critical,
	}
	return page.Finding{
		Level: levels[f.Severity], Member: f.Member, Text: f.Text, Evidence: f.Evidence, Since: f.at,
		Next: f.Next, Commands: f.Commands,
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
		out.Findings = append(out.Findings, pageFinding(f))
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
