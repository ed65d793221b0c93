package daemon

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"etcd-steward/cmd/internal/health"
)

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
