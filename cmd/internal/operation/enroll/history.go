package enroll

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
)

// admitEtcd refuses another cluster's repository, and a stray etcd, such as the one that a package starts.
func (u *setupRun) admitEtcd(ctx context.Context, catalog *repo.Catalog) error {
	policy, err := u.before.TrustPolicy()
	if err != nil {
		return err
	}
	if u.options.Join {
		policy.RosterKey, _ = trust.ParseKey(u.answers.RosterKey)
	}
	// A machine that is refused gets no key, and raises no alarm on the masters.
	policy.Signer = func() (*trust.Signer, error) { return nil, errors.New("this machine is not set up") }
	r := u.repo.Trusting(policy)
	if _, err := r.Signers().Apply(ctx); err != nil {
		return err
	}
	h, err := timeline.ReadHistory(ctx, r, catalog)
	if err != nil {
		return err
	}
	// The revision must be newer than the marks that it is compared with.
	if c, ok := timeline.AskCluster(ctx, u.lookAtEtcd, session.Hostname()); ok {
		if err := h.Yield(ctx, c, h.Cause(c), cmp.Or(u.Pace.Grace, timeline.LiveGrace)); err != nil {
			return err
		}
	}
	return h.Admit(ctx, u.etcd, time.Now())
}

// admitSecondary refuses the repository of another cluster. It writes nothing: nobody has been asked yet.
func (u *setupRun) admitSecondary(ctx context.Context, name string, live timeline.Cluster) error {
	r, err := u.openCluster(ctx, name)
	if err != nil {
		return err
	}
	catalog, err := repo.BackupCatalog(ctx, r)
	_, claimed := r.Identity()
	if err != nil || !claimed {
		return err
	}
	h, err := timeline.ReadHistory(ctx, r, catalog)
	if err != nil {
		return err
	}
	return h.Admit(ctx, live, time.Now())
}

// checkHistory fails if a restore would not use the backups of this etcd.
func (u *setupRun) checkHistory(ctx context.Context, r *repo.Repo) error {
	catalog, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return err
	}
	h, err := timeline.ReadHistory(ctx, r, catalog)
	if err != nil {
		return err
	}
	c, ok := timeline.AskCluster(ctx, u.lookAtEtcd, session.Hostname())
	if !ok || h.Cause(c) == "" {
		return nil
	}
	advice := hint.F("{steward health}")
	// The restore's signer may not be on the roster yet.
	if u.options.Join && slices.Contains(catalog.Successors, c.ID) {
		advice = hint.F("after a restore, the master that has planned it must join too; then: %s", advice)
	}
	return session.Wanting(advice,
		"stewardd runs, but this etcd does not continue the backed-up history: %s", h.Cause(c))
}
