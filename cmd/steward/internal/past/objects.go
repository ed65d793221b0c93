package past

import (
	"context"
	"errors"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/restore/kube"
)

// Repo is a repository that was opened to read the objects of any number of restore points.
type Repo struct {
	View backup.ViewOptions
	Kube kube.Options
}

// Locate finds a restore point.
func (r *Repo) Locate(ctx context.Context, at point.Point) (*point.Located, error) {
	return point.Locate(ctx, r.View.Repo, at, point.Options{Identities: r.View.Identities})
}

// Objects are the objects of a restore point.
type Objects struct {
	*kube.Reader
	Point *point.Located
	view  *backup.View
}

// OpenObjects fetches a restore point. The caller must close the result.
func (r *Repo) OpenObjects(ctx context.Context, l *point.Located) (*Objects, error) {
	v, err := backup.OpenView(ctx, l.Snapshot, r.View)
	if err != nil {
		return nil, err
	}
	reader, err := kube.Open(ctx, sourceAt(v, l), r.Kube)
	if err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return &Objects{Reader: reader, Point: l, view: v}, nil
}

// Close frees the disk space of the snapshot.
func (o *Objects) Close() error { return o.view.Close() }
