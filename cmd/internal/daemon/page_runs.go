package daemon

import (
	"maps"
	"slices"
	"time"

	"etcd-steward/internal/page"
)

// noteRunLocked remembers how an attempt has ended. It must be called while running is still set.
func (j *jobState) noteRunLocked(outcome page.Outcome, problem string) {
	run := page.Run{Ended: time.Now(), Outcome: outcome, Problem: problem}
	if !j.running.IsZero() {
		run.Seconds = run.Ended.Sub(j.running).Seconds()
	}
	j.runs = append(j.runs, run)
	j.runs = slices.Delete(j.runs, 0, max(len(j.runs)-page.MaxRuns, 0))
}

// pageRuns returns the last attempts of this daemon's jobs.
func (c *clusterState) pageRuns() (all []page.Run) {
	c.mu.Lock()
	jobs := maps.Clone(c.jobs)
	c.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		all = append(all, jobs[name].lastRuns(name)...)
	}
	return all
}

func (j *jobState) lastRuns(name string) []page.Run {
	j.mu.Lock()
	defer j.mu.Unlock()
	runs := slices.Clone(j.runs)
	for i := range runs {
		runs[i].Job = name
	}
	return runs
}
