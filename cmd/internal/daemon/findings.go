package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/term"
)

// backupFindings returns the judgement of the backups, their copies and the standby. Readiness, metrics,
// messages and pages only show it. It reads nothing, and ages keep growing while the store hangs.
func (c *clusterState) backupFindings(now time.Time) []health.Finding {
	in := health.Input{Now: now, Standby: c.standby.current()}
	recorder, failing := c.recorderFacts(), status.FailingJobs(c.outcomes())
	open, outage := c.shown.openPlan(), c.storeOutage()
	c.mu.Lock()
	defer c.mu.Unlock()
	in.Place, in.Recover = c.place, c.health.lastSurroundings().recover
	if c.health == nil { // otherwise, the survey judges the jobs
		in.Jobs = status.Failing(nil, coord.Daemon{Host: c.held.host, Failing: failing}, now)
	}
	if c.seen || c.storeErr != nil {
		b := c.held.backup
		if b.Configured, b.Err = true, c.storeErr; b.Err != nil {
			b.Hint = hintOf(b.Err)
		}
		b.MaxAge, b.Spooled = cmp.Or(c.maxAge, b.MaxAge), "" // the recorder reports its own lag
		checkup.SetRunning(&b, c.held.host, slices.Collect(maps.Keys(c.jobs)), recorder)
		b.Upkeep.Plan, b.Outage = open, outage
		in.Backup = &b
	}
	for _, name := range slices.Sorted(maps.Keys(c.copies)) {
		s := c.copies[name]
		cp := health.Copy{Name: name, Store: "the copy", Err: s.err, Limit: s.limit}
		cp.Break = checkup.BreakOf(s.err)
		if s.lag != nil {
			cp.Waiting, cp.Since = s.lag.Waiting, s.lag.Since
		}
		in.Copies = append(in.Copies, cp)
	}
	found := health.Judge(in)
	for i, f := range found {
		// A daemon that takes no snapshots reports their absence, but is ready for its own jobs.
		if c.maxAge == 0 && (f.Kind == health.BackupMissing || f.Kind == health.BackupStale) {
			found[i].NotReady = ""
		}
	}
	return found
}

// recorderFacts returns nil if this daemon keeps no change log.
func (c *clusterState) recorderFacts() *health.Recorder {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changes == nil {
		return nil
	}
	return c.changes.facts(c.demands.all())
}

// storeOutage returns nil unless the store fails, and nothing is known to have reached it since it began to.
// A listing can fail while uploads work.
func (c *clusterState) storeOutage() *health.Outage {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.storeErr == nil {
		return nil
	}
	known := []time.Time{c.held.backup.Newest, c.held.backup.Through}
	if c.changes != nil {
		known = append(known, c.changes.lastStored())
	}
	o := &health.Outage{
		Since: slices.MaxFunc(known, time.Time.Compare).UTC(), Error: term.Clean(c.storeErr.Error()),
		Next: hintOf(c.storeErr),
	}
	switch {
	case o.Since.After(c.firstErr):
		return nil
	case o.Since.IsZero():
		o.Since, o.AtLeast = c.firstErr.UTC(), true
	}
	return o
}

// lastStored returns when this recorder, or the one whose mark it has read, last stored something. A
// mark is written only once a minute, so a recent one stands for the moment at which it was read.
func (c *changesState) lastStored() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.mark == nil || !c.mark.Time.After(c.uploaded) || c.mark.Time.After(wallNow().Add(maxSkew)):
		return c.uploaded
	case c.markRead.Sub(c.mark.Time) < c.limit && c.markRead.Sub(c.uploaded) > c.limit:
		return c.markRead
	}
	return c.mark.Time
}

// A tracker follows findings over time, so that each is logged when it appears and when it ends. Its owner's
// mutex guards it.
type tracker struct {
	found   []since // current findings
	changes []news  // not logged yet
}

// since is a finding and when it appeared.
type since struct {
	health.Finding
	at time.Time
}

// news is a new or resolved finding.
type news struct {
	since
	gone bool
	now  time.Time
}

// sameSubject reports whether two findings have the same kind and member.
func sameSubject(a, b health.Finding) bool {
	return a.Kind == b.Kind && a.Member == b.Member && a.MemberID == b.MemberID
}

// updateFindings replaces the findings, and records new, changed and resolved ones as news. A member can have
// several findings of one kind, for example about certificates.
func (t *tracker) updateFindings(found []health.Finding, at time.Time) {
	var now []since
	for _, f := range found {
		if !slices.ContainsFunc(now, func(s since) bool {
			return sameSubject(s.Finding, f) && s.Severity == f.Severity && s.Text == f.Text
		}) {
			now = append(now, since{Finding: f})
		}
	}
	// Each finding continues at most one old finding: one with the same text, else with another text (numbers
	// change), else with another severity.
	left := slices.Clone(t.found)
	for _, alike := range []func(a, b health.Finding) bool{
		func(a, b health.Finding) bool { return a.Severity == b.Severity && a.Text == b.Text },
		func(a, b health.Finding) bool { return a.Severity == b.Severity },
		func(a, b health.Finding) bool { return true },
	} {
		for i := range now {
			s := &now[i]
			k := slices.IndexFunc(left, func(old since) bool {
				return sameSubject(old.Finding, s.Finding) && alike(old.Finding, s.Finding)
			})
			if !s.at.IsZero() || k < 0 {
				continue
			}
			if s.at = left[k].at; left[k].Severity != s.Severity {
				s.at = at
				t.changes = append(t.changes, news{since: *s, now: at})
			}
			left = slices.Delete(left, k, k+1)
		}
	}
	for i := range now {
		if now[i].at.IsZero() {
			now[i].at = at
			t.changes = append(t.changes, news{since: now[i], now: at})
		}
	}
	for _, old := range left {
		t.changes = append(t.changes, news{since: old, gone: true, now: at})
	}
	t.found = now
}

func (n news) logTo(l *slog.Logger) {
	args := []any{"finding", string(n.Kind), "severity", n.Severity.String(), "text", n.Text}
	if n.Member != "" {
		args = append(args, "member", n.Member)
	}
	if n.gone {
		l.Info("finding resolved", append(args, "lasted", n.now.Sub(n.at).Round(time.Second).String())...)
		return
	}
	level := map[health.Severity]slog.Level{health.Critical: slog.LevelError, health.Warning: slog.LevelWarn}
	if n.Kind == "certificate" {
		level[health.Info] = slog.LevelWarn // 30 days before it expires
	}
	l.Log(context.Background(), level[n.Severity], "finding reported",
		append(args, "evidence", n.Evidence, "next", n.Next)...)
}

// takeBackupNews returns the warnings and critical findings about backups that are new or resolved.
func (c *clusterState) takeBackupNews(now time.Time) (all []news) {
	if !c.storeWorks() { // that has a line of its own, and resolves nothing
		return nil
	}
	found := c.backupFindings(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logged.updateFindings(slices.DeleteFunc(found, func(f health.Finding) bool {
		// A first start is no error, and jobs log their own failures.
		return f.Severity == health.Info || f.Kind == jobFailing || c.maxAge > 0 && endsWithSnapshot(f.Kind)
	}), now)
	all, c.logged.changes = c.logged.changes, nil
	return all
}

const badConfig = "config: the file on disk is invalid; the previous config is still in use"

// notReady returns every reason why backups are not reliable now.
func (s *state) notReady(now time.Time) []string {
	var reasons []string
	for name, c := range s.all() {
		for _, why := range c.notReady(now) {
			reasons = append(reasons, name+": "+why)
		}
	}
	slices.Sort(reasons)
	if r := s.reloaded(); !r.ok {
		reasons = append(reasons, badConfig)
	}
	return reasons
}

func (c *clusterState) notReady(now time.Time) (reasons []string) {
	c.mu.Lock()
	asked := c.seen || c.storeErr != nil
	c.mu.Unlock()
	if !asked {
		return []string{"store: not read yet"}
	}
	for _, f := range c.backupFindings(now) {
		if f.NotReady != "" {
			reasons = append(reasons, term.Clean(f.NotReady))
		}
	}
	return reasons
}
