package restore

import (
	"bytes"
	"context"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/datadir"
)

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
