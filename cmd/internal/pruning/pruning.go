package pruning

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
)

// ReadsBack reports whether backups count for a cluster's retention without being decrypted.
func ReadsBack(r *repo.Repo, cl *config.Cluster) bool {
	return verify.Census{Repo: r, WithoutIdentity: cl.Prune.WithoutIdentity}.ReadBackCounts()
}

// Scheduled is the daemon's prune of v.Repo. If the keys cannot delete, it returns store.Denied even with
// nothing to remove: a success would take the tick from a machine that can.
func Scheduled(ctx context.Context, cl *config.Cluster, decrypts bool, v verify.Options) (
	*backup.PruneResult, error,
) {
	if err := Allowed(ctx, v.Repo); err != nil {
		NoteDenied(ctx, v.Repo, time.Now())
		return nil, err
	}
	if err := CheckHost(ctx, v.Repo, cl, v.Host); err != nil {
		if errors.Is(err, ErrOtherHost) && cl.Prune.Host == "" {
			putNote(ctx, v.Repo, unnamedKey, time.Now())
		}
		return nil, err
	}
	o := backup.PruneOptions{
		Repo: v.Repo, Policy: cl.Policy(), Location: cl.Location(), Host: v.Host,
		WithoutIdentity: ReadsBack(v.Repo, cl),
	}
	if decrypts || o.WithoutIdentity {
		o.VerifyFirst = &v
	}
	return Run(ctx, o)
}

// Run prunes by the longest rules of all machines, but for the typed ones. It also removes old plans, and
// notes if the policy is in effect.
func Run(ctx context.Context, o backup.PruneOptions, typed ...Rule) (*backup.PruneResult, error) {
	if err := share(ctx, &o, typed); err != nil {
		return nil, err
	}
	res, err := backup.Prune(ctx, o)
	if err != nil || o.DryRun {
		return res, err
	}
	applied := res.Counting > 0 && (res.Removed > 0 || res.Unverified == 0 && Allowed(ctx, o.Repo) == nil)
	if applied && !res.Full { // in a full store, the freed space is for the next backup
		putNote(ctx, o.Repo, appliedKey, time.Now())
	}
	return res, retention.PrunePlansOf(o.Repo).Expire(ctx, time.Now())
}

// Allowed returns store.Denied if the keys cannot delete backups. Other failures are left to the prune.
func Allowed(ctx context.Context, r *repo.Repo) error {
	// Policies grant the right by name. No backup has this one: it is dated 1970.
	key := object.DataKey(object.Timeline{Cluster: 1, Cut: 1}, 1, "00000000000000000000000000", true)
	if err := store.ProbeDelete(ctx, r.Store(), key); errors.Is(err, store.Denied) {
		return fmt.Errorf("test the right to delete backups: %w", err)
	}
	return nil
}
