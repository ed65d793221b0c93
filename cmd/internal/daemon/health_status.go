package daemon

import (
	"maps"
	"net/http"
	"slices"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/term"
)

// statusPage serves each cluster's members and findings as text, and whether its backups are reliable. Its
// status is always 200: programs read /readyz and /metrics.
func (s *state) statusPage(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	now, page := time.Now(), &term.Page{}
	clusters := s.all()
	for i, name := range slices.Sorted(maps.Keys(clusters)) {
		if i > 0 {
			page.Line("")
		}
		c := clusters[name]
		page.Line("cluster %s", name)
		h, reasons := c.watched(), c.notReady(now)
		found := c.backupFindings(now)
		if len(reasons) == 0 {
			reasons = []string{"can be relied on"}
			if health.Worst(found) == health.Critical {
				reasons[0] = "at risk"
			}
			if h != nil && h.lacksQuorum() {
				reasons[0] = "only stored ones: the cluster has no quorum, so nothing new is written"
			}
		}
		for _, why := range reasons {
			page.Line("backups: %s", why)
		}
		for _, f := range found {
			page.Line("%s: %s (%s)", f.Severity, f.Text, f.Kind)
			h.printDetails(page, f)
		}
		if h != nil {
			h.print(page, now)
		}
	}
	if !s.reloaded().ok {
		page.Line("")
		page.Line(badConfig)
	}
	_, _ = w.Write([]byte(page.String())) // last: a slow client must not block surveys
}

// lacksQuorum reports whether the last survey found no quorum.
func (h *healthState) lacksQuorum() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.found, func(f since) bool {
		return f.Kind == health.QuorumLost || f.Kind == health.NoAnswer
	})
}

// print prints one cluster's members and findings.
func (h *healthState) print(page *term.Page, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.view == nil {
		page.Line("members: no survey yet")
		return
	}
	ago := func(t time.Time) time.Duration { return now.Sub(t).Round(time.Second) }
	agreed := h.view.Agreed()
	page.Line("members: %s, surveyed %s ago", h.view.State(), ago(h.view.At))
	switch {
	case h.hashed == nil && h.view.Votes().Voters == 1:
		page.Line("data: not compared (only one voter)")
	case h.hashed == nil:
		page.Line("data: not compared yet")
	case h.hashed.equal:
		page.Line("data: equal, compared %s ago", ago(h.hashed.at))
	default:
		page.Line("data: DIFFERENT, compared %s ago", ago(h.hashed.at))
	}
	if len(agreed.Members) > 0 {
		table := term.NewTable("member", "role", "version", ">size", ">lag", "note")
		for _, m := range agreed.Members {
			name, role := agreed.NameOf(m.ID), agreed.Role(m)
			if a := h.view.ByID(m.ID); a != nil {
				table.Row(name, role, a.Version, term.Bytes(a.DBSize), a.Unapplied())
			} else {
				table.Row(name, role, "", "", "", "not responding")
			}
		}
		page.Table(table)
	}
	if len(h.found) == 0 {
		page.Line("no findings about the members")
	}
	for _, f := range h.found {
		who := ""
		if f.Member != "" {
			who = f.Member + ": "
		}
		page.Line("%s: %s%s (%s, since %s)", f.Severity, who, f.Text, f.Kind, f.at.UTC().Format(time.RFC3339))
		h.printDetails(page, f.Finding)
	}
}

// printDetails also works if h is nil.
func (h *healthState) printDetails(page *term.Page, f health.Finding) {
	if f.Evidence != "" {
		page.Line("  evidence: %s", f.Evidence)
	}
	if f.Next != "" {
		page.Line("  next: %s", h.firstAdvice(f))
	}
}
