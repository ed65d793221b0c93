package status

import (
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/health"
)

// maxReportAge is longer than the interval at which a daemon repeats its report: jobs of a removed host
// disappear.
const maxReportAge = 24 * time.Hour

// FailingJobs returns the jobs whose last attempt failed.
func FailingJobs(jobs []Job) []coord.FailingJob {
	all := []coord.FailingJob{}
	for _, j := range jobs {
		if !j.Failing.IsZero() {
			all = append(all, coord.FailingJob{
				Job: j.Name, Since: j.Failing.Truncate(time.Second), Reason: j.Reason, Error: j.Error,
			})
		}
	}
	return all
}

// Failing returns the jobs that fail on any master, from the reports in the store and from this machine's
// daemon, which may be unable to reach the store.
func Failing(shared []coord.Daemon, own coord.Daemon, now time.Time) (all []health.FailingJob) {
	own.At = now
	for i, d := range append([]coord.Daemon{own}, shared...) {
		if i > 0 && d.Host == own.Host || now.Sub(d.At).Abs() > maxReportAge {
			continue
		}
		for _, j := range d.Failing {
			all = append(all, health.FailingJob{
				Host: d.Host, Job: j.Job, Since: j.Since, Reason: j.Reason, Error: j.Error,
			})
		}
	}
	return all
}
