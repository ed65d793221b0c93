package daemon

import (
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/marks"
	"etcd-steward/internal/notify"
	"etcd-steward/membership/health"
)

// The kinds of problems with backups that are announced. They are named like the findings of steward health.
const (
	kindStore   = "backup-store"
	kindJob     = "job-failing"
	kindNone    = "backup-none"
	kindOld     = "backup-old"
	kindDamaged = "verify-failed"
	kindDrill   = "drill-failed"
	kindStandby = "standby-diverged"
)

// observation returns the critical findings, and the reasons why there are no new or no intact backups.
func (c *clusterState) observation(host string, now time.Time) notify.Observation {
	problems, read := c.backupProblems(now)
	for _, f := range c.standby.findings(now) {
		if f.Severity == health.Critical {
			problems = append(problems, notify.Problem{
				Kind: string(f.Kind), Subject: host, Text: f.Text + ": " + f.Evidence, Next: f.Next,
			})
		}
	}
	answered, compared := true, true // without surveys, old findings end
	if h := c.watched(); h != nil {
		var found []notify.Problem
		found, answered, compared = h.criticalFindings(host)
		problems = append(problems, found...)
	}
	return notify.Observation{At: now, Problems: problems, Unknown: func(kind string) bool {
		switch kind {
		case kindStore, kindJob, kindNone, kindOld, kindDamaged, kindDrill:
			return !read
		case kindStandby: // only the machine with the standby knows
			return c.standby.current() == nil
		case string(health.Divergence):
			return !answered || !compared
		}
		return !answered
	}}
}

// backupProblems also reports whether the store could be read.
func (c *clusterState) backupProblems(now time.Time) (all []notify.Problem, read bool) {
	const logs = "journalctl -u stewardd"
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.storeErr != nil {
		return []notify.Problem{{
			Kind: kindStore, Text: "store not usable: " + c.storeErr.Error(), Next: "steward backup list",
		}}, false
	}
	if !c.seen {
		return nil, false
	}
	running, failure := c.jobs["snapshot"].progress(now)
	newest := c.held.newest
	switch {
	case failure != nil:
		all = append(all, notify.Problem{
			Kind: kindJob, Subject: "snapshot", Text: "backup failed: " + failure.Error(), Next: logs,
		})
	case c.maxAge > 0 && newest == nil && !running:
		all = append(all, notify.Problem{Kind: kindNone, Text: "the store holds no backup", Next: logs})
	}
	if newest != nil && c.maxAge > 0 && now.Sub(newest.ID.Time()) > c.maxAge {
		all = append(all, notify.Problem{Kind: kindOld, Next: logs, Text: fmt.Sprintf(
			"the newest backup is %s old (limit %s)", now.Sub(newest.ID.Time()).Round(time.Second), c.maxAge,
		)})
	}
	if v := c.held.verified; v != nil && !v.OK {
		all = append(all, notify.Problem{
			Kind: kindDamaged, Text: fmt.Sprintf("backup %s is damaged: %s", v.ID, v.Problem),
			Next: "steward backup create; steward backup verify --all",
		})
	}
	if d, failed := marks.StandingFailure(c.held.drills); failed {
		all = append(all, notify.Problem{
			Kind: kindDrill, Text: "a drill on " + d.Host + " has failed: " + d.Problem,
			Next: "steward health",
		})
	}
	return all, true
}

// progress reports whether the job runs, or has succeeded too recently for the last listing to show it. It
// also returns the error of its last attempt. j can be nil.
func (j *jobState) progress(now time.Time) (running bool, failure error) {
	if j == nil {
		return false, nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.running.IsZero() || now.Sub(j.lastSuccess) < 2*observeLimit, j.lastErr
}

// hostKinds are findings about the files of one machine, unless they name a member.
var hostKinds = []health.Kind{"tls", "certificate", "force-new-cluster"}

// criticalFindings also reports whether a member answered, and whether the members' data were compared.
func (h *healthState) criticalFindings(host string) (all []notify.Problem, answered, compared bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.found {
		if f.Severity != health.Critical {
			continue
		}
		p := notify.Problem{Kind: string(f.Kind), Subject: f.Member, Text: f.Text, Next: f.Next}
		if p.Subject == "" && slices.Contains(hostKinds, f.Kind) {
			p.Subject = host
		}
		all = append(all, p)
	}
	return all, h.view != nil && len(h.view.Answering()) > 0, h.hashed != nil || len(h.members) == 1
}
