package verify

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
)

// An InventoryEntry describes one object of the restore point.
type InventoryEntry struct {
	Revision int64 // its resourceVersion
	Expires  bool  // it has an etcd lease
	Deleting bool
	UID      string // "" if it is unreadable

	created, offset    int64
	keySize, valueSize int
}

// A KeyUse says that objects of one type need one key for encryption at rest.
type KeyUse struct {
	Provider, Key string
	Objects       int
	Samples       []kube.Ref // the first few
}

const maxSamples = 3

// An Inventory lists the objects that an API server can serve, except events.
type Inventory struct {
	reader *kube.Reader
	file   *os.File
	types  map[kube.Ref]map[kube.Ref]InventoryEntry
	keys   []*KeyUse
}

// TypeOf returns the reference that stands for an object's type.
func TypeOf(r kube.Ref) kube.Ref { return kube.Ref{Group: r.Group, Resource: r.Resource} }

// IsEvent reports whether r is an event. Events expire, and often have an etcd of their own.
func IsEvent(r kube.Ref) bool { return r.Is("", "events") || r.Is("events.k8s.io", "events") }

// RevisionOf returns the resourceVersion of an object; 0 if it is not a number.
func RevisionOf(o interface{ GetResourceVersion() string }) int64 {
	n, _ := strconv.ParseInt(o.GetResourceVersion(), 10, 64)
	return n
}

// CompareRefs orders references by type, namespace and name.
func CompareRefs(a, b kube.Ref) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Resource, b.Resource),
		cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
}

// TakeInventory reads all objects. dir is the directory for temporary files. The caller must close the
// inventory.
func TakeInventory(ctx context.Context, r *kube.Reader, dir string) (_ *Inventory, err error) {
	s, err := rebuild.NewScratchDir(dir, 0)
	if err != nil {
		return nil, err
	}
	file, err := os.OpenFile(s.File.Name(), os.O_RDWR, 0)
	s.Remove(&err) // the open file remains usable
	if err != nil {
		return nil, fmt.Errorf("index the backup: %w", err)
	}
	v := &Inventory{reader: r, file: file, types: map[kube.Ref]map[kube.Ref]InventoryEntry{}}
	if err := v.readObjects(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("index the backup: %w", err), file.Close())
	}
	return v, nil
}

func (v *Inventory) readObjects(ctx context.Context) error {
	w, offset := bufio.NewWriterSize(v.file, 1<<20), int64(0)
	uses := map[[3]string]*KeyUse{}
	for o, err := range v.reader.Objects(ctx, kube.Query{}) {
		if err != nil {
			return err
		}
		if o.Internal() || IsEvent(o.Ref) {
			continue
		}
		e := InventoryEntry{
			Revision: o.Revision, Expires: o.Lease != 0,
			created: o.Created, offset: offset, keySize: len(o.Key), valueSize: len(o.Stored()),
		}
		if m, err := o.Meta(); err == nil {
			e.Deleting, e.UID = m.DeletionTimestamp != nil, string(m.UID)
		}
		_, _ = w.WriteString(o.Key) // the next write repeats an error
		if _, err := w.Write(o.Stored()); err != nil {
			return err
		}
		offset += int64(e.keySize + e.valueSize)
		t := TypeOf(o.Ref)
		if v.types[t] == nil {
			v.types[t] = map[kube.Ref]InventoryEntry{}
		}
		v.types[t][o.Ref] = e
		if provider, key := o.Encryption(); provider != "" {
			id := [3]string{provider, key, t.Type()}
			if uses[id] == nil {
				uses[id] = &KeyUse{Provider: provider, Key: key}
				v.keys = append(v.keys, uses[id])
			}
			if uses[id].Objects++; uses[id].Objects <= maxSamples {
				uses[id].Samples = append(uses[id].Samples, o.Ref)
			}
		}
	}
	return w.Flush()
}

// Close frees the disk space.
func (v *Inventory) Close() error { return v.file.Close() }

// Reader returns the reader of the restore point.
func (v *Inventory) Reader() *kube.Reader { return v.reader }

// Types returns the types that have objects, in order.
func (v *Inventory) Types() []kube.Ref { return slices.SortedFunc(maps.Keys(v.types), CompareRefs) }

// Of returns the objects of r's type. The caller must not modify the map.
func (v *Inventory) Of(r kube.Ref) map[kube.Ref]InventoryEntry { return v.types[TypeOf(r)] }

// Find returns the entry of an object, and whether the restore point has it.
func (v *Inventory) Find(r kube.Ref) (InventoryEntry, bool) {
	e, ok := v.Of(r)[r]
	return e, ok
}

// Keys returns the encryption keys that an API server needs.
func (v *Inventory) Keys() []*KeyUse { return v.keys }

// Objects yields the listed objects of a query, without another pass over the change log. They lack their
// leases' IDs.
func (v *Inventory) Objects(_ context.Context, q kube.Query) iter.Seq2[*kube.Object, error] {
	return func(yield func(*kube.Object, error) bool) {
		for _, t := range v.Types() {
			isIt := func(u kube.Type) bool { return u.Ref("", "") == t }
			if len(q.Types) > 0 && !slices.ContainsFunc(q.Types, isIt) {
				continue
			}
			for _, r := range slices.SortedFunc(maps.Keys(v.types[t]), CompareRefs) {
				if o, err := v.read(r); (err != nil || q.Matches(o)) && !yield(o, err) {
					return
				}
			}
		}
	}
}

// Load returns an object as it was at the restore point. Its errors include those of kube.Object.Decode.
func (v *Inventory) Load(r kube.Ref) (*unstructured.Unstructured, error) {
	o, err := v.read(r)
	if err != nil {
		return nil, err
	}
	return o.Decode()
}

func (v *Inventory) read(r kube.Ref) (*kube.Object, error) {
	e, found := v.Find(r)
	stored := make([]byte, e.keySize+e.valueSize)
	if _, err := v.file.ReadAt(stored, e.offset); err != nil {
		return nil, fmt.Errorf("read %s from the index of the backup: %w", r, err)
	}
	o, ok := v.reader.Object(revision.KeyValue{
		Key: stored[:e.keySize], Value: stored[e.keySize:], ModRevision: e.Revision,
		CreateRevision: e.created,
	})
	if !found || !ok {
		return nil, fmt.Errorf("%s not found in the backup", r)
	}
	return o, nil
}
