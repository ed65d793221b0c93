package diff

import (
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/prepare"
)

// The changes in a history, beside Changed and Unreadable.
const (
	Created   Change = "created"
	Deleted   Change = "deleted"
	Recreated Change = "recreated"
	// Earliest is the oldest known version of an object that was created before.
	Earliest Change = "earliest"
)

// A Version is one write of an object, compared with the one before.
type Version struct {
	*Object
	Revision int64 `json:"revision"`
	// Timeline is left to the caller.
	Timeline object.Timeline `json:"timeline,omitzero"`
	// SeenAfter and SeenBy bound the time of the write, as far as it is known.
	SeenAfter time.Time `json:"seen_after,omitzero"`
	SeenBy    time.Time `json:"seen_by,omitzero"`
	UID       string    `json:"uid,omitempty"`
	// Edit reports that it has changed a field that users declare, and that package apply can write back.
	Edit bool `json:"-"`
}

// A History turns the changes of one key into versions of its object.
type History struct {
	comparer comparer
	reader   *kube.Reader
	last     *kube.Object
	deleted  bool
}

// NewHistory returns a history that continues from an object, which is nil if it is absent or unknown.
func NewHistory(r *kube.Reader, predecessor *kube.Object, o Options) *History {
	return &History{comparer: comparer{o, fieldSets{}}, reader: r, last: predecessor}
}

// Add returns the version that the next change makes; nil if the options leave out all its differences.
func (h *History) Add(c query.Change) *Version {
	now, ok := h.reader.Object(c.KeyValue)
	if !ok {
		return nil
	}
	before := h.last
	h.last = now.Clone()
	v := &Version{Revision: int64(c.Revision), SeenAfter: c.Time.After, SeenBy: c.Time.By}
	switch {
	case c.Deleted:
		if before != nil {
			now = before
		}
		v.Object, h.last, h.deleted = describe(now, nil, Deleted), nil, true
	case before == nil:
		v.Object = h.describeFirst(h.last)
	default:
		if v.Object = h.comparer.compareObjects(before, h.last); v.Object == nil {
			return nil
		}
		if v.Change == Moved {
			v.Change = Recreated
		}
		if len(v.Managers) == 0 && metaOf(before).UID != "" {
			v.Managers = renewedManagers(metaOf(before).ManagedFields, metaOf(now).ManagedFields)
		}
		// It binds claims, and scales for autoscalers.
		routine := slices.Equal(v.Managers, []string{"kube-controller-manager"})
		v.Edit = v.Change == Changed && !routine && isEdit(before, h.last)
	}
	v.UID = string(metaOf(now).UID)
	return v
}

func isEdit(before, after *kube.Object) bool {
	a, errA := before.Decode()
	b, errB := after.Decode()
	return errA == nil && errB == nil && b.GetDeletionTimestamp() == nil && prepare.OmitRef(after.Ref) == "" &&
		len(Fields(DeclaredPart(a), DeclaredPart(b), Options{})) > 0
}

// describeFirst returns a version without a predecessor, with all its fields.
func (h *History) describeFirst(o *kube.Object) *Object {
	d := describe(nil, o, Earliest)
	if o.Created == o.Revision {
		d.Change, d.Managers = Created, renewedManagers(nil, metaOf(o).ManagedFields)
		if h.deleted {
			d.Change = Recreated
		}
	}
	u, err := h.comparer.decodeObject(o)
	if err != nil {
		d.Note = err.Error()
	}
	d.Fields = slices.DeleteFunc(Fields(nil, u, h.comparer.Options), func(f Field) bool {
		return f.Path == "metadata.name" || f.Path == "metadata.namespace"
	})
	return d
}

// renewedManagers returns the managers whose entries have a new time. That is the only trace of a manager
// that has removed a field.
func renewedManagers(before, after []metav1.ManagedFieldsEntry) (names []string) {
	for _, now := range after {
		same := func(old metav1.ManagedFieldsEntry) bool { return isSameWrite(old, now) }
		if !slices.ContainsFunc(before, same) {
			names = append(names, now.Manager)
		}
	}
	return managerNames(names)
}
