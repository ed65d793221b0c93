package daemon

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/pruning"
)

const (
	// publishAgain is how often unchanged findings are repeated, so that `steward fleet` notices a dead daemon.
	publishAgain = time.Hour
	// publishPause is the shortest time between two attempts.
	publishPause = 30 * time.Second
	publishLimit = 10 * time.Second
	// surveyStale is how long a survey may be overdue before its findings are no longer repeated.
	surveyStale = 10 * time.Minute
)

// publisher stores a daemon's findings for `steward fleet`.
type publisher struct {
	*cluster
	stored coord.DaemonFindings
	tried  time.Time
	// policyAt is when the retention policy was last stored.
	policyAt time.Time
}

// publishPolicy does not wait for a survey, as findings do: another master can join as soon as setup ends.
func (p *publisher) publishPolicy(loop context.Context, now time.Time) {
	if now.Sub(p.policyAt).Abs() < pruning.PublishEvery {
		return
	}
	p.pulse.beat(p.id("store"))
	ctx, cancel := context.WithTimeout(loop, publishLimit)
	defer cancel()
	err := errors.Join(p.publishSettings(ctx, now), pruning.Publish(ctx, p.repo.Repo, p.cfg, p.host, now))
	if err != nil {
		p.log.Debug("settings not published", "error", err)
		return
	}
	p.policyAt = now
}

// publishSettings is only for masters. A janitor takes no snapshots.
func (p *publisher) publishSettings(ctx context.Context, now time.Time) error {
	if p.maxAge == 0 {
		return nil
	}
	own := repo.MasterSettings{
		Host: p.host, At: now.UTC(), Notifies: len(p.channels.targets) > 0, Pings: p.channels.ping != nil,
	}
	if p.cfg.CAKeysChosen() {
		own.CAKeys = &p.cfg.Kit.CAKeys
	}
	return repo.PublishSettings(ctx, p.repo.Repo, own)
}

// publishIfDue stores the findings if they have changed, or are due to be repeated.
func (p *publisher) publishIfDue(loop context.Context, now time.Time) {
	if now.Sub(p.tried).Abs() < publishPause {
		return
	}
	report, known := currentFindings(p.cluster, now)
	sameProblem := func(a, b coord.Finding) bool { // texts have numbers that change with each survey
		return a.Severity == b.Severity && a.Kind == b.Kind && a.Member == b.Member
	}
	if !known || now.Sub(p.stored.At).Abs() < publishAgain &&
		slices.EqualFunc(p.stored.Findings, report.Findings, sameProblem) {
		return
	}
	p.tried = now
	p.pulse.beat(p.id("store"))
	ctx, cancel := context.WithTimeout(loop, publishLimit)
	defer cancel()
	if err := p.repo.Marks().PutFindings(ctx, report); err != nil {
		p.log.Debug("findings not published", "error", err)
		return
	}
	p.stored = report
}

// currentFindings returns the report of this daemon; false while it lacks a recent survey.
func currentFindings(c *cluster, now time.Time) (coord.DaemonFindings, bool) {
	report := coord.DaemonFindings{
		Host: c.host, At: now, Surveys: c.health != nil, Records: c.changes != nil,
		BackupMaxAge: int64(c.maxAge.Seconds()), VerifiedMaxAge: int64(c.verifiedMaxAge.Seconds()),
	}
	var found []health.Finding
	if c.health == nil {
		found = health.Judge(health.Input{Now: now, Jobs: c.failingJobs(now)})
	} else {
		v := c.health.lastView()
		if v == nil || now.Sub(v.At) > time.Duration(c.cfg.Health.Interval)+surveyStale {
			return report, false
		}
		found = c.health.worstFirst()
	}
	for _, f := range c.state.backupFindings(now) {
		if health.HasTrait(f.Kind, health.TraitPublished) {
			found = append(found, f)
		}
	}
	slices.SortStableFunc(found, func(a, b health.Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	for _, f := range found {
		report.Findings = append(report.Findings, coord.Finding{
			Severity: f.Severity.String(), Kind: string(f.Kind), Member: f.Member, Text: f.Text,
		})
	}
	return report, true
}

// worstFirst returns the current findings.
func (h *healthState) worstFirst() (found []health.Finding) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.found {
		found = append(found, s.Finding)
	}
	slices.SortStableFunc(found, func(a, b health.Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	return found
}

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
