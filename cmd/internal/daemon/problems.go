package daemon

import (
	"time"

	"etcd-steward/cmd/internal/notify"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/trait"
	"etcd-steward/membership/health"
)

// observation returns the critical findings about the members, and those about backups that are no mere
// advice.
func (c *clusterState) observation(host string, now time.Time) notify.Observation {
	read := c.storeWorks()
	problems := append(c.backupProblems(host, now), c.healingReport().problems(host, now)...)
	answered, compared := true, true // without surveys, old findings end
	if h := c.watched(); h != nil {
		var found []notify.Problem
		found, answered, compared = h.criticalFindings(host)
		problems = append(problems, found...)
	}
	return notify.Observation{At: now, Problems: problems, Unknown: func(name string) bool {
		switch kind := health.Kind(name); {
		case trait.Has(kind, trait.OfStandby):
			return c.standby.current() == nil
		case kind.OfBackups():
			return !read
		case kind == health.Divergence:
			return !answered || !compared
		}
		return !answered
	}}
}

const jobFailing = "job-failing"

func endsWithSnapshot(k health.Kind) bool { return k == health.BackupMissing || k == "record-gap" }

func (c *clusterState) backupProblems(host string, now time.Time) (all []notify.Problem) {
	c.mu.Lock()
	running, failure := c.jobs["snapshot"].progress(now)
	_, defragFailure := c.jobs["defrag"].progress(now)
	c.mu.Unlock()
	read := c.storeWorks()
	if defragFailure != nil && read {
		all = append(all, notify.Problem{
			Kind: jobFailing, Subject: "defrag", Text: "defragmentation failed: " + defragFailure.Error(),
			Next: hint.F("{steward health}").String(), Warning: true,
		})
	}
	if failure != nil && read {
		all = append(all, notify.Problem{
			Kind: jobFailing, Subject: "snapshot", Text: "backup failed: " + failure.Error(),
			Next: hint.F("{journalctl -u stewardd}").String(),
		})
	}
	for _, f := range c.backupFindings(now) {
		p := notify.Problem{
			Kind: string(f.Kind), Text: f.Text + ": " + f.Evidence, Next: f.Next,
			Warning: f.Severity < health.Critical && f.NotReady == "",
		}
		switch {
		case f.Severity == health.Info, f.Kind == jobFailing: // jobs have messages of their own
			continue
		case trait.Has(f.Kind, trait.PerHost):
			p.Subject = host
		case !read && f.Kind != "backup-store": // one cause, one message
			continue
		case endsWithSnapshot(f.Kind) && (running || failure != nil):
			continue // the snapshot that ends it is under way, or its failure is announced
		case f.Kind == health.BackupDamaged && p.Warning: // it must not hide new damage
			p.Subject = "older changes"
		}
		all = append(all, p)
	}
	return all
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

// criticalFindings also reports whether a member answered, and whether the members' data were compared.
func (h *healthState) criticalFindings(host string) (all []notify.Problem, answered, compared bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.found {
		if f.Severity != health.Critical {
			continue
		}
		p := notify.Problem{Kind: string(f.Kind), Subject: f.Member, Text: f.Text, Next: f.Next}
		if p.Subject == "" && trait.Has(f.Kind, trait.PerHost) {
			p.Subject = host
		}
		all = append(all, p)
	}
	return all, h.view != nil && len(h.view.Answering()) > 0, h.hashed != nil || len(h.members) == 1
}
