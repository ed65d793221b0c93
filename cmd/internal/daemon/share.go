package daemon

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/daemon/status"
)

// shareAgain is how often a daemon repeats that its jobs fail, so that others can recognise a stale document.
const shareAgain = 6 * time.Hour

// shareJobs exchanges with the other masters which jobs fail, for display only.
func (c *cluster) shareJobs(loop context.Context, in *repo.Repo) {
	ctx, cancel := context.WithTimeout(loop, observeLimit)
	defer cancel()
	all, err := in.Marks().Daemons(ctx)
	if err != nil {
		c.log.Debug("jobs of other daemons unknown", "error", err)
		return
	}
	c.state.setDaemons(all)
	now := time.Now()
	mine := coord.Daemon{
		Host: c.host, At: now.UTC().Truncate(time.Second), Failing: status.FailingJobs(c.state.outcomes()),
	}
	i := slices.IndexFunc(all, func(d coord.Daemon) bool { return d.Host == c.host })
	switch {
	case i < 0 && len(mine.Failing) == 0:
		return
	case i >= 0 && slices.EqualFunc(all[i].Failing, mine.Failing, sameFailure) &&
		(len(mine.Failing) == 0 || now.Sub(all[i].At) < shareAgain):
		return
	}
	if err := c.repo.Marks().PutDaemon(ctx, mine); err != nil {
		c.log.Debug("failing jobs not reported to the other daemons", "error", err)
	}
}

func sameFailure(a, b coord.FailingJob) bool {
	return a.Job == b.Job && a.Reason == b.Reason && a.Since.Equal(b.Since)
}

func (c *clusterState) setDaemons(all []coord.Daemon) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.daemons = all
}

func (c *clusterState) otherDaemons() []coord.Daemon {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.daemons
}
