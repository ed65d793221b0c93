package setupcmd

import (
	"context"
	"errors"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/backup/pruning"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// retentionResult says whether old backups are removed.
type retentionResult struct {
	Policy string `json:"policy"`
	// Problem is why they are not, and Command what changes that.
	Problem string `json:"problem,omitempty"`
	Command string `json:"command,omitempty"`

	where     string // to run Command, if not here
	elsewhere bool   // this machine cannot or must not prune
	own       bool   // the policy is not the default one
}

// checkRetention tests whether the daemon can prune. It returns no error, which would lose a new join code.
func checkRetention(ctx context.Context, cfg *config.Config, r *repo.Repo) retentionResult {
	cl, now := &cfg.Clusters[0], time.Now()
	out := retentionResult{Policy: cl.Policy().String(), own: cl.HasOwnRetention()}
	if out.elsewhere = pruning.Allowed(ctx, r) != nil; out.elsewhere {
		pruning.NoteDenied(ctx, r, now)
	} else if err := pruning.CheckHost(ctx, r, cl, command.Hostname()); errors.Is(err, pruning.ErrOtherHost) {
		if out.elsewhere = cl.Prune.Host != ""; !out.elsewhere {
			out.Problem, out.Command = err.Error(), fail.HintOf(err)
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
		out.Problem, out.Command = err.Error(), hint.F("{steward health}").String()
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
	if r.own {
		p.Line("Before another machine joins, copy retention and snapshot.timezone to its")
		p.Line("%s. Otherwise it prunes by the defaults.", config.DefaultPath)
	}
}
