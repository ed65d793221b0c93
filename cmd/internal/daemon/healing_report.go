package daemon

import (
	"time"

	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// healingNews is how long a healing stays a problem beyond notify.after, so that a message is sent for it.
const healingNews = 10 * time.Minute

// A healingReport reads the results of steward-heal.service. The daemon itself changes no member's disk.
type healingReport struct {
	results status.Healings
	cluster string
	since   time.Time
	after   time.Duration // notify.after
}

func (c *clusterState) keepHealing(name string, enabled bool, after time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.healing = nil
	if enabled {
		c.healing = &healingReport{status.MachineHealings, name, time.Now(), after}
	}
}

func (c *clusterState) healingReport() *healingReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.healing
}

// jobs returns nothing if r is nil.
func (r *healingReport) jobs(now time.Time) []status.Job {
	if r == nil {
		return nil
	}
	return []status.Job{r.results.Job(r.cluster, r.since, now)}
}

// isUnderWay reports false if r is nil.
func (r *healingReport) isUnderWay(now time.Time) bool {
	if r == nil {
		return false
	}
	last, _ := r.results.Read(r.cluster) // the job reports that
	return last.IsUnderWay(now)
}

// problems returns nothing if r is nil.
func (r *healingReport) problems(host string, now time.Time) (all []notify.Problem) {
	if r == nil {
		return nil
	}
	log := hint.F("{journalctl -u steward-heal}").String()
	job := r.results.Job(r.cluster, r.since, now)
	if !job.Failing.IsZero() {
		all = append(all, notify.Problem{
			Kind: jobFailing, Subject: "heal on " + host, Text: "the member is not healed: " + job.Error,
			Next: log, Warning: true,
		})
	}
	last, _ := r.results.Read(r.cluster) // the job has reported that
	if now.Sub(last.Healed) < r.after+healingNews {
		all = append(all, notify.Problem{
			Kind: "member-healed", Subject: host + " at " + term.Time(last.Healed),
			Text: last.Cause + " It has joined again with the others' data. Find out why that happened.",
			Next: log, Warning: true,
		})
	}
	return all
}

var mRenewalOK = metric("renewal_ok",
	"0 if the automatic renewal of certificates fails or has not run for three hours.")

// keepRenewal sets whether the results of steward-renew.service are reported. The daemon itself can neither
// read the CA's key nor write etcd's files.
func (c *clusterState) keepRenewal(name string, enabled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if since := time.Now(); !enabled {
		c.renewal = nil
	} else if c.renewal == nil {
		c.renewal = func() status.Job { return status.MachineRenewals.Job(name, since, time.Now()) }
	}
}
