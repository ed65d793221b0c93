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

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/prepare"
)

// A Deletion is about to take the volume of a selected claim, or a selected volume.
type Deletion struct {
	converge.Binding
	// Warning says what will happen to the data, and when.
	Warning string `json:"warning"`
	// Marked are the objects whose deletion can be cancelled, the volume first. Obstacle is why none can.
	Marked   []kube.Ref `json:"cancellable,omitempty"`
	Obstacle string     `json:"obstacle,omitempty"`
	// VolumeGoes reports that the volume itself is being deleted.
	VolumeGoes bool `json:"volume_deleted,omitempty"`
	// Retained is a revision at which the volume has the policy Retain.
	Retained  string `json:"retained_revision,omitempty"`
	Cancelled bool   `json:"cancelled,omitempty"`

	planner *planner
	item    *Item
}

func isDeleting(u *object) bool { return fieldsOf(u).Text("metadata.deletionTimestamp") != "" }

// rescueVolumes comes before all that can refuse the plan, or take long.
func (p *planner) rescueVolumes(ctx context.Context) error {
	var all []*Deletion
	for _, t := range []kube.Type{claims, volumes} { // a claim's deletion includes that of its volume
		for _, it := range p.where(func(it *Item) bool { return it.hasType(t) && it.Action != LeftOut }) {
			d, err := p.readDeletion(ctx, it)
			if err != nil {
				return err
			}
			if d != nil && !slices.ContainsFunc(all, func(o *Deletion) bool { return o.Volume == d.Volume }) {
				all = append(all, d)
			}
		}
	}
	if all == nil || p.Rescue == nil {
		return nil
	}
	defer clear(p.seen)
	return p.Rescue(ctx, all)
}

// readDeletion returns nil if no deletion is under way for a claim or volume.
func (p *planner) readDeletion(ctx context.Context, it *Item) (_ *Deletion, err error) {
	find := func(ref kube.Ref) *object {
		s, failure := p.lookUpServed(ctx, kube.Type{Group: ref.Group, Resource: ref.Resource}, ref)
		err = cmp.Or(err, failure)
		return s.live
	}
	s, err := p.lookUpServed(ctx, it.of, it.Object)
	d := &Deletion{planner: p, item: it}
	d.Binding = converge.BindingOf(it.Object, fieldsOf(cmp.Or(s.live, it.stored)))
	if s.denied || d.Volume.Name == "" || s.live != nil && !isDeleting(s.live) && !isDeleting(find(d.Namespace())) {
		return nil, err
	}
	volume := find(d.Volume)
	holder := types.UID(prepare.Text(volume, "spec.claimRef.uid"))
	if d.Policy = prepare.Text(volume, "spec.persistentVolumeReclaimPolicy"); s.live == nil {
		if !p.Undo || holder != it.uid || d.Policy == "Retain" {
			return nil, err
		}
		d.Warning = d.Volume.String() + " " + prepare.ErrReclaiming.Error()
		return d, err
	}
	d.VolumeGoes = isDeleting(volume)
	d.Warning = converge.Env{Kubectl: p.Client.Kubectl}.VolumeWarning(d.Binding,
		func(ref kube.Ref) bool { return isDeleting(find(ref)) })
	switch namespace, claim := find(d.Namespace()), find(d.Claim); {
	case isDeleting(namespace):
		d.Obstacle = "the namespace is being deleted"
	case namespace == nil || claim == nil || volume == nil || claim.GetUID() != holder:
		d.Obstacle = "the claim is not bound, or you may not read its volume and namespace"
	case s.live.GetUID() != it.uid || isDeleting(it.stored):
		d.Obstacle = "the restore point does not show this object before its deletion"
	}
	for _, ref := range slices.Compact([]kube.Ref{d.Volume, it.Object}) {
		if u := find(ref); isDeleting(u) {
			d.Marked, d.Obstacle = append(d.Marked, ref), cmp.Or(d.Obstacle, p.lostOwner(u, find))
		}
	}
	if d.Obstacle != "" {
		d.Marked = nil
	}
	return d, err
}

// lostOwner says why the garbage collector would delete an object again; "" if it would not.
func (p *planner) lostOwner(u *object, find func(kube.Ref) *object) (why string) {
	for _, o := range u.GetOwnerReferences() {
		t, _ := p.served.FindKind(schema.FromAPIVersionAndKind(o.APIVersion, o.Kind).Group, o.Kind)
		ref := t.Ref("", o.Name)
		if t.Namespaced {
			ref.Namespace = u.GetNamespace()
		}
		if owner := find(ref); owner != nil && owner.GetUID() == o.UID && !isDeleting(owner) {
			return ""
		}
		why = printable("its owner " + o.Kind + " " + o.Name + " is deleted or unreadable, so Kubernetes may delete it again")
	}
	return why
}

// ErrReleased is returned by Retain if the volume is retained now, but had lost its claim before.
var ErrReleased = errors.New("was released before it was retained, so its provisioner may have deleted the data")

// Retain gives the volume the reclaim policy Retain, through the API server.
func (d *Deletion) Retain(ctx context.Context) error {
	volume, err := d.patchVolume(ctx, retainPatch)
	if err != nil {
		return err
	}
	if d.Retained = volume.GetResourceVersion(); d.Policy != "Retain" && prepare.Text(volume, "status.phase") != "Bound" {
		return ErrReleased
	}
	return nil
}

func (d *Deletion) patchVolume(ctx context.Context, patch string) (*object, error) {
	u, err := d.planner.Client.Resource(volumes, "").Patch(ctx, d.Volume.Name, types.MergePatchType, []byte(patch),
		metav1.PatchOptions{FieldManager: manager})
	return u, d.planner.Client.Explain(err)
}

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
	finalizers := fieldsOf(d.item.stored).Texts("metadata.finalizers")
	if value, err = kube.RemoveDeletionMarks(kv.Value, finalizers); err != nil {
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
