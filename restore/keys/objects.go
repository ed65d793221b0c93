package keys

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/point"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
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

// ObjectSides are two states of a Kubernetes cluster. The first one is always a restore point.
type ObjectSides struct {
	Sides
	// LiveFirst compares them the other way round: from the running cluster to the restore point.
	LiveFirst bool
	First     *kube.Reader

	second *kube.Reader
	server *diff.Server // in place of second
}

// serverSide is the running cluster, as its API server shows it.
type serverSide struct {
	Live   bool   `json:"live"`
	Server string `json:"server"`
}

// OpenServer makes an API server the second side. OpenReaders must have opened the first one.
func (d *ObjectSides) OpenServer(ctx context.Context, client *api.Client) (err error) {
	d.To = serverSide{Live: true, Server: client.Server()}
	if d.server, err = diff.OpenServer(ctx, client, d.First); err == nil {
		d.server.First = d.LiveFirst
	}
	return err
}

// OpenReaders fetches the restore points. b is nil for the live cluster.
func (d *ObjectSides) OpenReaders(ctx context.Context, a, b *point.Located) (err error) {
	if err := d.OpenViews(ctx, a, b); err != nil {
		return err
	}
	if err := d.readSides(ctx); err != nil || d.After == nil {
		return err
	}
	if x, y := d.First.ClusterUID(), d.second.ClusterUID(); b == nil && x != y && x != "" && y != "" {
		return fail.Refused(fmt.Errorf("etcd %w: kube-system has UID %.40q, and %.40q in the backup",
			api.ErrOtherCluster, y, x), hint.F("check --endpoints: {steward config show}"))
	}
	return nil
}

// readSides opens a reader of objects on each side that has keys.
func (d *ObjectSides) readSides(ctx context.Context) (err error) {
	o := d.Repo.Kube
	if d.First, err = kube.Open(ctx, d.Before, o); err != nil || d.After == nil {
		return err
	}
	o.Prefix = d.First.Prefix()
	d.second, err = kube.Open(ctx, d.After, o)
	return err
}

// Discover lets First resolve all types, since a type may exist on one side only.
func (d *ObjectSides) Discover(ctx context.Context) error {
	if err := d.First.Discover(ctx); err != nil {
		return err
	}
	if d.server != nil {
		for _, r := range d.server.Resources {
			d.First.Learn(r.Type)
		}
		return nil
	}
	err := d.second.Discover(ctx)
	d.First.Learn(d.second.Types()...)
	return err
}

// Compare runs a comparison of the sides.
func (d *ObjectSides) Compare(ctx context.Context, c *diff.Comparison) error {
	switch {
	case d.server != nil:
		return c.Served(ctx, d.First, d.server)
	case d.LiveFirst:
		return c.Stored(ctx, d.second, d.First)
	}
	return c.Stored(ctx, d.First, d.second)
}
