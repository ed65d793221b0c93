package daemon

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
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
