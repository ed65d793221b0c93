package restore

import (
	"bytes"
	"context"
	"fmt"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/datadir"
)

const (
	// bumpUnit is what etcd's documentation proposes for a week of writes. Hosts whose knowledge differs a
	// little come to the same multiple of it.
	bumpUnit = 1_000_000_000
	// bumpMargin covers writes that are in no backup: more than three days at 1,500 a second.
	bumpMargin = bumpUnit / 2
	// maxUnknown bounds how far a member is believed to be ahead of the repository. Its file may be damaged.
	maxUnknown = 10_000 * bumpUnit
)

// quantisedBump returns the smallest positive multiple of bumpUnit that puts a snapshot's revision bumpMargin
// beyond the highest known revision.
func quantisedBump(snapshot, highest revision.Revision) (int64, error) {
	if highest > datadir.MaxRevision {
		return 0, fmt.Errorf("no bump leads past the highest known revision %d (limit %d)", highest,
			datadir.MaxRevision)
	}
	need := int64(highest) - int64(snapshot) + bumpMargin
	units := max(1, (need+bumpUnit-1)/bumpUnit)
	bump := units * bumpUnit
	return bump, checkBump(snapshot, bump)
}

// checkBump refuses a bump that would use up etcd's revisions.
func checkBump(snapshot revision.Revision, bump int64) error {
	if bump < 0 || bump > int64(datadir.MaxRevision-snapshot) {
		return fmt.Errorf("a bump of %d from revision %d exceeds the limit %d", bump, snapshot,
			datadir.MaxRevision)
	}
	return nil
}

// BumpFor returns what a restore of a revision of a repository would add to it: the requested bump, or
// without one, enough to get beyond every revision that the repository knows.
func BumpFor(ctx context.Context, r *repo.Repo, at revision.Revision, requested *int64) (int64, error) {
	if requested != nil {
		return *requested, fail.Refused(checkBump(at, *requested), "set a smaller --bump-revision")
	}
	inv, err := timeline.TakeInventory(ctx, r)
	if err != nil {
		return 0, err
	}
	h, err := readHistory(ctx, inv.Repo, inv.Catalog)
	if err != nil {
		return 0, err
	}
	bump, err := quantisedBump(at, max(h.highestKnown(), at))
	return bump, fail.Refused(err, "give --bump-revision a number")
}

const staleWarning = "without a bump, API servers, controllers and kubelets that keep running never " +
	"notice the restore, and their caches stay stale until they are restarted"

// confirmStaleCaches asks for consent if the built directory has a Kubernetes database without a bump. Only
// the keys tell, so this cannot be a part of the plan.
func confirmStaleCaches(ctx context.Context, p *Plan) error {
	if p.Bump > 0 || p.options.ConfirmStaleCaches == nil {
		return nil
	}
	err := dbfile.Read(datadir.DBPath(p.placement.data.built()), func(f *dbfile.File) error {
		return f.Records(ctx, 0, p.Revision, false, func(r revision.Record) (bool, error) {
			key, err := r.Key()
			p.staleCaches = bytes.HasPrefix(key, []byte("/registry/")) ||
				bytes.HasSuffix(key, []byte("/namespaces/kube-system")) // with another --etcd-prefix
			return !p.staleCaches, err
		})
	})
	if err != nil {
		return reportDamage(ctx, err, damagedHint)
	}
	if !p.staleCaches {
		return nil
	}
	return p.options.ConfirmStaleCaches(ctx, staleWarning)
}
