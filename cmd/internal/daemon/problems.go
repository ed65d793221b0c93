package daemon

import (
	"slices"
	"time"

	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
)

// observation returns the problems that deserve a message. One that another explains counts as unknown, so
// that it is not taken for resolved.
func (c *clusterState) observation(host string, now time.Time) notify.Observation {
	read, healer, members := c.storeWorks(), c.healingReport(), c.memberProblems(host, now)
	problems := slices.Concat(c.backupProblems(host, now), healer.problems(host, now), members.all)
	problems = slices.DeleteFunc(problems, func(p notify.Problem) bool {
		kind := health.Kind(p.Kind)
		return slices.Contains(members.explained, kind) ||
			members.apart && !p.Warning && !health.HasTrait(kind, health.TraitPerHost)
	})
	problems = c.applyIntent(problems, now)
	return notify.Observation{At: now, Problems: problems, Unknown: func(name string) bool {
		switch kind := health.Kind(name); {
		case slices.Contains(members.explained, kind):
			return true
		case health.HasTrait(kind, health.TraitOfStandby):
			return c.standby.current() == nil
		case kind.OfBackups():
			return !read
		case kind == health.NoAnswer:
			return !members.surveyed
		case kind == health.Divergence:
			return !members.answered || !members.compared
		}
		return !members.answered
	}}
}

// maxEvidence is the length beyond which a message leaves the evidence to `steward health`.
const maxEvidence = 160

const jobFailing = "job-failing"

func endsWithSnapshot(k health.Kind) bool { return k == health.BackupMissing || k == "record-gap" }

func (c *clusterState) backupProblems(host string, now time.Time) (all []notify.Problem) {
	c.mu.Lock()
	running, failure := c.jobs["snapshot"].progress(now)
	_, defragFailure := c.jobs["defrag"].progress(now)
	maxAge, isUnreachable, inPods := c.maxAge, c.storeErr != nil, c.place.Pods != nil
	c.mu.Unlock()
	read, found, h := c.storeWorks(), c.backupFindings(now), c.watched()
	if isUnreachable && maxAge > 0 { // no finding can tell the age of the backups, but their alert fires
		all = append(all, notify.Problem{
			Kind: string(health.BackupStale), Text: "the newest backup is old, since the store stays unreachable",
			Next: hint.F("{steward health}").String(), After: maxAge,
		})
	}
	if defragFailure != nil && read {
		all = append(all, notify.Problem{
			Kind: jobFailing, Subject: "defrag", Text: "defragmentation failed: " + defragFailure.Error(),
			Next: hint.F("{steward health}").String(), Warning: true,
		})
	}
	if failure != nil && read {
		next := hint.F("{journalctl -u stewardd}").String()
		if inPods {
			next = "read the log of stewardd's container"
		}
		all = append(all, notify.Problem{
			Kind: jobFailing, Subject: "snapshot", Text: "backup failed: " + failure.Error(),
			Next:    next,
			Warning: len(ofKind(found, health.BackupMissing)) == 0, // it is announced in place of that
		})
	}
	for _, f := range found {
		p := notify.Problem{
			Kind: string(f.Kind), Text: f.Text, Next: h.oneCommand(f),
			Warning: f.Severity < health.Critical && !health.HasTrait(f.Kind, health.TraitCriticalAlert),
		}
		if f.Evidence != "" && len(f.Evidence) <= maxEvidence {
			p.Text += ": " + f.Evidence
		}
		switch {
		case f.Severity == health.Info, f.Kind == jobFailing: // jobs have messages of their own
			continue
		case health.HasTrait(f.Kind, health.TraitPerHost):
			p.Subject = host
		case !read && f.Kind != "backup-store" && f.Kind != "record-lag": // the cause, and what it costs
			continue
		case endsWithSnapshot(f.Kind) && (running || failure != nil):
			continue // the snapshot that ends it is under way, or its failure is announced
		case f.Kind == health.BackupDamaged && p.Warning: // it must not hide new damage
			p.Subject = "older changes"
		case f.Kind == "backup-store" && !p.Warning: // an outage must not hide it
			p.Subject = "newest backup"
		case f.Kind == health.HistoryBreak && c.lastHeld().backup.Stray != "" && c.healingReport() != nil:
			p.After = patience // the cluster goes on, and that member's healer may not have begun yet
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
