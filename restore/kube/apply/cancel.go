package apply

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/prepare"
)

// An Etcd is where the API server is supposed to keep its objects.
type Etcd interface {
	// Get returns zero for a key that does not exist.
	Get(ctx context.Context, key string) (revision.KeyValue, error)
	// Replace fails unless the key is still as Get has returned it.
	Replace(ctx context.Context, old revision.KeyValue, value []byte) error
}

var errOtherEtcd = errors.New("this etcd is not the API server's: it lacks what the API server has just written")

// Prove fails unless Cancel can write the marked objects faithfully, into the API server's own etcd. A
// restored copy has the same UIDs and revisions, so only a new write tells the two apart. That is an
// annotation of the volume, which is removed at once.
func (d *Deletion) Prove(ctx context.Context, etcd Etcd) error {
	const annotate = `{"metadata":{"annotations":{"etcd-steward-proof":%s}}}`
	for _, ref := range append([]kube.Ref{d.Volume}, d.Marked...) {
		if _, _, err := d.readUnmarked(ctx, etcd, ref); err != nil {
			return err
		}
	}
	nonce := rand.Text()
	if _, err := d.patchVolume(ctx, fmt.Sprintf(annotate, strconv.Quote(nonce))); err != nil {
		return err
	}
	kv, err := etcd.Get(ctx, d.planner.Backup.Key(d.Volume))
	if err == nil && !bytes.Contains(kv.Value, []byte(nonce)) {
		err = errOtherEtcd
	}
	_, removal := d.patchVolume(context.WithoutCancel(ctx), fmt.Sprintf(annotate, "null"))
	return cmp.Or(err, removal)
}

// readUnmarked returns an object's present key, and its value without the marks of the deletion.
func (d *Deletion) readUnmarked(ctx context.Context, etcd Etcd, ref kube.Ref,
) (kv revision.KeyValue, value []byte, err error) {
	if kv, err = etcd.Get(ctx, d.planner.Backup.Key(ref)); err != nil {
		return kv, nil, err
	}
	if kv.ModRevision == 0 {
		return kv, nil, fmt.Errorf("%s is gone, or this etcd is not the API server's", ref)
	}
	if value, err = kube.RemoveDeletionMarks(kv.Value, fieldsOf(d.item.stored).Texts("metadata.finalizers")); err != nil {
		err = fmt.Errorf("%s %w", ref, err)
	}
	return kv, value, err
}

// Cancel removes the marks of the deletion in etcd, and reads the result through the API server. Prove must
// have passed. It judges each object again, since the safety backup has taken time.
func (d *Deletion) Cancel(ctx context.Context, etcd Etcd) error {
	p := d.planner
	for _, ref := range d.Marked {
		kv, value, err := d.readUnmarked(ctx, etcd, ref)
		if err != nil {
			return err
		}
		clear(p.seen)
		t := p.Backup.TypeOf(ref)
		now, err := p.readDeletion(ctx, d.item)
		judged, _ := p.lookUpServed(ctx, t, ref) // readDeletion has read it
		if err != nil || now == nil || now.Policy != "Retain" || !slices.Contains(now.Marked, ref) ||
			judged.live.GetResourceVersion() != strconv.FormatInt(kv.ModRevision, 10) {
			return cmp.Or(err, fmt.Errorf("%s, or what it depends on, has changed meanwhile", ref))
		}
		if err := etcd.Replace(ctx, kv, value); err != nil {
			return err
		}
		after, err := p.getLive(ctx, t, ref)
		if err != nil || isDeleting(after) || prepare.Text(after, "metadata.uid") != string(judged.live.GetUID()) {
			return cmp.Or(err, fmt.Errorf("%s was deleted again", ref))
		}
	}
	d.Cancelled = true
	return nil
}
