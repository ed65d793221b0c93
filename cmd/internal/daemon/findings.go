package daemon

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
)

// backupFindings returns the judgement of the backups, their copies and the standby. Readiness, metrics,
// messages and pages only show it. It reads nothing, and ages keep growing while the store hangs.
func (c *clusterState) backupFindings(now time.Time) []health.Finding {
	in := health.Input{Now: now, Standby: c.standby.current()}
	recorder, failing := c.recorderFacts(), status.FailingJobs(c.outcomes())
	open, outage := c.shown.openPlan(), c.storeOutage()
	c.mu.Lock()
	defer c.mu.Unlock()
	in.Place = c.place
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
