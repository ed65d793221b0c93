package enroll

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// retentionResult says whether old backups are removed.
type retentionResult struct {
	Policy string `json:"policy"`
	// Problem is why they are not, and Command what changes that.
	Problem string    `json:"problem,omitempty"`
	Command hint.Text `json:"command,omitzero"`

	where     string // to run Command, if not here
	elsewhere bool   // this machine cannot or must not prune
}

// joinRetention takes the first master's retention, for each of its etcds.
func (u *setupRun) joinRetention(ctx context.Context) error {
	if !u.options.Join {
		return nil
	}
	a := &u.answers
	a.Retention = map[string]setup.Retention{}
	err := u.joinRetentionOf(ctx, a.Cluster, &u.before.Clusters[0])
	for _, s := range a.Secondaries {
		own, _ := u.before.Cluster(s.Cluster)
		err = errors.Join(err, u.joinRetentionOf(ctx, s.Cluster, own))
	}
	return err
}

// joinRetentionOf does so for one cluster. own is nil if that is not configured yet.
func (u *setupRun) joinRetentionOf(ctx context.Context, name string, own *config.Cluster) error {
	r, err := u.openCluster(ctx, name)
	if err != nil {
		return err
	}
	first, err := pruning.FirstPolicy(ctx, r, u.enrollment.Roster.Hosts)
	if err != nil {
		return fmt.Errorf("read the retention of cluster %s: %w", name, err)
	}
	if first == nil {
		u.Warn("the retention of cluster %s is unknown: if the other masters have set one, copy it to %s",
			name, config.DefaultPath)
		return nil
	}
	isNew := own == nil || u.before.Store == ""
	if own == nil {
		defaults, err := config.ResolveText(config.DefaultPath, nil)
		if err != nil {
			return err
		}
		own = &defaults.Clusters[0]
	}
	offered := setup.Retention{Policy: first.Policy(), Timezone: first.Timezone}
	joined := setup.JoinRetention(own, offered, isNew, u.answers.Janitor)
	if joined != setup.RetentionOf(own) {
		u.answers.Retention[name] = joined
		u.Note("retention of cluster %s, from %s: %s (%s)", name, first.Host, joined.Policy, joined.Timezone)
	}
	if joined != offered {
		u.Warn("%s has another retention for cluster %s than this machine: %s", first.Host, name, first)
	}
	return nil
}

// checkRetention tests whether the daemon can prune. It returns no error, which would lose a new join code.
func checkRetention(ctx context.Context, cfg *config.Config, r *repo.Repo) retentionResult {
	cl, now := &cfg.Clusters[0], time.Now()
	out := retentionResult{Policy: cl.Policy().String()}
	if out.elsewhere = pruning.Allowed(ctx, r) != nil; out.elsewhere {
		pruning.NoteDenied(ctx, r, now)
	} else if err := pruning.CheckHost(ctx, r, cl, session.Hostname()); errors.Is(err, pruning.ErrOtherHost) {
		if out.elsewhere = cl.Prune.Host != ""; !out.elsewhere {
			out.Problem, out.Command = err.Error(), fail.AdviceOf(err)
		}
		return out
	}
	var lapse *pruning.Lapse
	catalog, err := repo.BackupCatalog(ctx, r)
	if err == nil {
		lapse, err = pruning.Check(ctx, r, catalog, cfg, cl, now)
	}
	switch {
	case err != nil:
		out.Problem, out.Command = err.Error(), hint.F("{steward health}")
	case lapse != nil && out.elsewhere:
		out.Problem = lapse.Why
		out.where, out.Command = pruning.Elsewhere(r, cfg)
	case lapse != nil && lapse.Backups+lapse.Segments > 0:
		out.Problem, out.Command = lapse.Why, lapse.Next
	}
	return out
}

func (r retentionResult) print(p *term.Page) {
	p.Line("")
	switch {
	case r.Problem == "" && r.elsewhere:
		p.Line("Retention: applied by another machine")
	case r.Problem == "":
		p.Line("Retention: %s", r.Policy)
	case r.where == "":
		p.Line("Old backups are not removed yet: %s.", r.Problem)
		p.Line("  %s", r.Command)
	default:
		p.Line("Old backups are not removed yet: %s.", r.Problem)
		p.Line("Run this %s (docs/backup/backups.md):", r.where)
		p.Line("  %s", r.Command)
	}
}
