package keys

import (
	"context"
	"errors"

	"etcd-steward/backup/point"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
)

// Objects are the objects of a restore point.
type Objects struct {
	*kube.Reader
	Point *point.Located
	view  *sharedView
}

// OpenObjects fetches a restore point. The caller must close the result.
func (r *Repo) OpenObjects(ctx context.Context, l *point.Located) (*Objects, error) {
	v, err := r.shareView(ctx, l.Snapshot)
	if err != nil {
		return nil, err
	}
	reader, err := kube.Open(ctx, sourceAt(v.View, l), r.Kube)
	if errors.Is(err, kube.ErrNotKubernetes) && r.file != nil {
		err = fail.Hint(err, hint.F("list its keys with `{steward keys get --prefix --keys-only --from-file %s}`", l.File.Name))
	}
	if err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return &Objects{Reader: reader, Point: l, view: v}, nil
}

// Close frees the disk space of the snapshot.
func (o *Objects) Close() error { return o.view.Close() }
