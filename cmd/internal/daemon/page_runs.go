package daemon

import (
	"maps"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/daemon/page"
)

// noteRunLocked remembers how an attempt has ended. It must be called while running is still set.
func (j *jobState) noteRunLocked(outcome page.Outcome, problem string) {
	run := page.Run{Ended: time.Now(), Outcome: outcome, Problem: problem, Backup: string(j.made)}
	j.made = ""
	if !j.running.IsZero() {
		run.Seconds = run.Ended.Sub(j.running).Seconds()
	}
	j.runs = append(j.runs, run)
	j.runs = slices.Delete(j.runs, 0, max(len(j.runs)-page.MaxRuns, 0))
}

// noteBackup remembers which backup the running attempt has stored.
func (j *jobState) noteBackup(id object.SnapshotID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.made = id
}

// pageRuns returns the last attempts of this daemon's jobs, and the snapshots that only the store shows:
// those of other masters, of a person, and of this daemon before its last start.
func (c *clusterState) pageRuns() (all []page.Run) {
	c.mu.Lock()
	jobs, held := maps.Clone(c.jobs), c.held
	c.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		all = append(all, jobs[name].lastRuns(name, held.host)...)
	}
	if held.page == nil {
		return all
	}
	own := all
	for _, stored := range held.page.taken {
		if !slices.ContainsFunc(own, func(r page.Run) bool { return r.Backup == stored.Backup }) {
			all = append(all, stored)
		}
	}
	return all
}

// snapshotRuns returns the runs that have made the listed snapshots.
func snapshotRuns(l *backup.Listing, h *timeline.History) (all []page.Run) {
	for _, row := range l.Backups[:min(len(l.Backups), page.MaxRuns)] {
		run := page.Run{
			Job: "snapshot", Host: row.Signed.Host, Ended: row.ID.Time(), Outcome: page.RunSucceeded,
			Backup: string(row.ID),
		}
		if file, isFile := h.ImportOf(row.ID); isFile && file.IsSupplied() {
			run.Job = "import"
		} else if row.MadeFrom != "" {
			run.Job = "compact"
		}
		if row.Good() {
			all = append(all, run)
		}
	}
	return all
}

// pageSchedule returns when this daemon takes its next snapshot.
func (c *clusterState) pageSchedule(now time.Time) page.Schedule {
	c.mu.Lock()
	j := c.jobs["snapshot"]
	c.mu.Unlock()
	if j == nil {
		return page.Schedule{}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return page.Schedule{Takes: true, Next: j.next, PausedUntil: c.pause.current(now).Until}
}

func (j *jobState) lastRuns(name, host string) []page.Run {
	j.mu.Lock()
	defer j.mu.Unlock()
	runs := slices.Clone(j.runs)
	for i := range runs {
		runs[i].Job, runs[i].Host = name, host
	}
	return runs
}
