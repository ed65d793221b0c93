package daemon

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"time"

	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/term"
)

// statusJSON serves the document for steward on the same machine.
func (s *state) statusJSON(w http.ResponseWriter, _ *http.Request) {
	body, err := json.MarshalIndent(s.document(time.Now()), "", "  ")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(body, '\n'))
}

func (s *state) document(now time.Time) status.Document {
	host, _ := os.Hostname()
	d := status.Document{Time: now.UTC(), Host: host, ConfigBad: !s.reloaded().ok}
	clusters := s.all()
	for _, name := range slices.Sorted(maps.Keys(clusters)) {
		c := clusters[name]
		one := status.Cluster{
			Name: name, NotReady: c.notReady(now), Jobs: append(c.outcomes(), c.failedConnect()...),
			Store: c.lastHeld().backup.Store, Findings: c.backupFindings(now), Recorder: c.recorderFacts(),
			ConfiguredStore: c.configuredStore(), Outage: c.storeOutage(),
		}
		if h := c.watched(); h != nil {
			one.View = h.document()
		}
		d.Clusters = append(d.Clusters, one)
	}
	return d
}

// maxError limits the length of a job's error.
const maxError = 400

// outcomes returns the last results of this daemon's jobs, by name.
func (c *clusterState) outcomes() []status.Job {
	c.mu.Lock()
	jobs, renewal := maps.Clone(c.jobs), c.renewal
	c.mu.Unlock()
	all := []status.Job{}
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		all = append(all, jobs[name].outcome(name))
	}
	if renewal != nil {
		all = append(all, renewal())
	}
	return append(all, c.healingReport().jobs(time.Now())...)
}

func (j *jobState) outcome(name string) status.Job {
	j.mu.Lock()
	defer j.mu.Unlock()
	out := status.Job{Name: name, Succeeded: j.lastSuccess.UTC()}
	if j.lastErr != nil {
		text := term.Clean(j.lastErr.Error())
		out.Failing, out.Reason, out.Error = j.failing.UTC(), reason(j.lastErr),
			text[:min(len(text), maxError)]
	}
	return out
}

// document returns the last survey; nil before the first.
func (h *healthState) document() *status.View {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.view == nil {
		return nil
	}
	agreed := h.view.Agreed()
	v := &status.View{
		At: h.view.At.UTC(), Term: h.term, Answered: h.answered.UTC(), LeaderChanged: h.led.UTC(),
		Members: []status.Member{}, Findings: []status.Finding{},
	}
	for _, id := range []uint64{h.former, h.leader} {
		if id != 0 {
			v.Leaders = append(v.Leaders, fmt.Sprintf("%016x", id))
		}
	}
	if h.led.IsZero() {
		v.LeaderChanged = time.Time{}
	}
	if agreed.ClusterID != 0 {
		v.ClusterID = fmt.Sprintf("%016x", agreed.ClusterID)
	}
	if agreed.Leader != 0 {
		v.Leader = fmt.Sprintf("%016x", agreed.Leader)
	}
	members := agreed.Members
	if members == nil {
		members = h.members
	}
	for _, m := range members {
		v.Members = append(v.Members, status.Member{
			ID: fmt.Sprintf("%016x", m.ID), Name: m.Name, Learner: m.Learner,
			Answers: h.view.ByID(m.ID) != nil, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
		})
	}
	for _, f := range h.found {
		v.Findings = append(v.Findings, status.Finding{Since: f.at.UTC(), Finding: f.Finding})
	}
	return v
}

// clientURLs returns the last known URLs of all members, for use when this machine's member does not respond.
func (h *healthState) clientURLs() (all []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.members {
		all = append(all, m.Reached()...)
	}
	return all
}

// failedConnect reports a store that was never read as a failing job. No other job starts until then, and
// `steward health` may well reach the store, with newer keys.
func (c *clusterState) failedConnect() []status.Job {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.seen || c.storeErr == nil {
		return nil
	}
	return []status.Job{(&jobState{failing: c.firstErr, lastErr: c.storeErr}).outcome("connect")}
}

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
	if !f.Next.IsZero() {
		page.Line("  next: %s", f.Next)
	}
}
