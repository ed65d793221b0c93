package diff

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/prepare"
)

// A Change is what has happened to an object.
type Change string

// The changes between two states of a cluster.
const (
	Added   Change = "added"
	Removed Change = "removed"
	Changed Change = "changed"
	// Moved means that another object has the same name: its UID is new.
	Moved Change = "moved"
	// Unreadable means that the object may have changed, but cannot be compared.
	Unreadable Change = "unreadable"
)

// An Object is an object that differs. It stays valid.
type Object struct {
	kube.Ref
	Kind   string `json:"kind,omitempty"`
	Change Change `json:"change"`
	// Before and After are the revisions of the two versions; 0 if there is none.
	Before int64 `json:"revision_before,omitempty"`
	After  int64 `json:"revision_after,omitempty"`
	// Controlled reports that a controller owns the object.
	Controlled bool    `json:"controlled,omitempty"`
	Fields     []Field `json:"fields,omitempty"`
	// Managers have set the fields, as far as Kubernetes has recorded that.
	Managers []string `json:"managers,omitempty"`
	// Note says why Fields is incomplete or doubtful. It is safe to print.
	Note string `json:"note,omitempty"`
	// Warning says what the deletion of a claim or volume will do to the data. It is safe to print.
	Warning string `json:"warning,omitempty"`
}

// A comparer compares pairs of objects.
type comparer struct {
	Options
	sets fieldSets
}

// describe returns what is known about a pair without decoding it. One of the two may be nil.
func describe(a, b *kube.Object, change Change) *Object {
	o := cmp.Or(b, a)
	d := &Object{Ref: o.Ref, Change: change}
	if a != nil {
		d.Before = a.Revision
	}
	if b != nil {
		d.After = b.Revision
	}
	if d.Before > d.After && (b != nil || isServed(a)) { // the later state comes first
		d.Warning = converge.DeletionWarning(a)
	} else if b != nil {
		d.Warning = converge.DeletionWarning(b)
	}
	if meta, err := o.Meta(); err == nil {
		d.Kind, d.Controlled = meta.Kind, metav1.GetControllerOfNoCopy(meta) != nil
	}
	return d
}

// compareObjects returns how two versions differ; nil if they do not. One of the two may be nil.
func (c *comparer) compareObjects(a, b *kube.Object) *Object {
	switch {
	case c.Content && isGenerated(a) && isGenerated(b):
		return nil
	case a == nil:
		return describe(a, b, Added)
	case b == nil:
		return describe(a, b, Removed)
	case isUntouched(a, b), !c.Metadata && hasSameContent(a, b):
		return nil
	}
	d, converted := describe(a, b, Changed), false
	before, errA := c.decodeObject(a)
	after, errB := c.decodeObject(b)
	if err := cmp.Or(errA, errB); err != nil {
		d.Change, d.Note = Unreadable, err.Error()
	} else {
		converted = kube.ToServedVersion(before, []string{after.GroupVersionKind().Version}) == nil
		if c.Content {
			before, after = declaredContent(before), declaredContent(after)
		}
		d.Fields = Fields(before, after, c.Options)
	}
	metaA, metaB := metaOf(a), metaOf(b)
	switch {
	case !c.Content && isReplaced(a, b):
		d.Change = Moved
	case !c.Metadata && metaA.Generation == metaB.Generation && metaA.Generation > 0:
		d.Fields = slices.DeleteFunc(d.Fields, func(f Field) bool {
			return f.Before == nil && c.isDefault(b, after, f) || f.After == nil && c.isDefault(a, before, f)
		})
	}
	if d.Note = cmp.Or(d.Note, caveatOf(a, b, len(d.Fields) > 0, converted)); len(d.Fields) > 0 {
		d.Managers = c.sets.findOwners(after, metaB.ManagedFields, d.Fields)
	} else if d.Change == Changed && d.Note == "" {
		return nil
	}
	return d
}

// metaOf returns the metadata of an object, which are empty if it is unreadable.
func metaOf(o *kube.Object) *metav1.PartialObjectMetadata {
	if meta, err := o.Meta(); err == nil {
		return meta
	}
	return &metav1.PartialObjectMetadata{}
}

func isServed(o *kube.Object) bool { return o.Key == "" }

// isUntouched reports whether two objects stem from the same write. Then all differences are defaults and
// conversions of the API server. Revisions alone do not prove it: they repeat after a restore without a bump.
func isUntouched(a, b *kube.Object) bool {
	if a.Revision != b.Revision {
		return false
	}
	if !isServed(a) && !isServed(b) {
		return bytes.Equal(a.Stored(), b.Stored())
	}
	x, y := metaOf(a), metaOf(b)
	return x.UID == "" || y.UID == "" || x.UID == y.UID && x.Generation == y.Generation &&
		slices.EqualFunc(x.ManagedFields, y.ManagedFields, isSameWrite)
}

func isSameWrite(a, b metav1.ManagedFieldsEntry) bool {
	return a.Manager == b.Manager && a.Operation == b.Operation && a.Time.Equal(b.Time)
}

// hasSameContent reports whether two stored values are equal, apart from their encryption.
func hasSameContent(a, b *kube.Object) bool {
	if isServed(a) || isServed(b) {
		return false
	}
	if bytes.Equal(a.Stored(), b.Stored()) {
		return true
	}
	x, errA := a.Plain()
	y, errB := b.Plain()
	return errA == nil && errB == nil && bytes.Equal(x, y)
}

// isReplaced reports whether the UID differs. If that is unreadable, etcd still knows when a key was created.
func isReplaced(a, b *kube.Object) bool {
	if x, y := metaOf(a).UID, metaOf(b).UID; x != "" && y != "" {
		return x != y
	}
	return !isServed(a) && !isServed(b) && a.Created != b.Created
}

// isDefault reports whether a field that only one of two versions of the same generation has is a default
// from a newer CRD or API server: no manager has set it. Binding a pod to a node looks the same.
func (c *comparer) isDefault(o *kube.Object, u *unstructured.Unstructured, f Field) bool {
	managed := metaOf(o).ManagedFields
	return f.steps[0].name == "spec" && f.Path != "spec.nodeName" && len(managed) > 0 &&
		len(c.sets.findOwners(u, managed, []Field{f})) == 0
}

// caveatOf returns why the fields of two readable objects may mislead; "" if they do not.
func caveatOf(a, b *kube.Object, differ, converted bool) string {
	x, y := metaOf(a), metaOf(b)
	if differ && !converted {
		return term.Clean(fmt.Sprintf("%.100s is compared with %.100s without conversion", x.APIVersion,
			y.APIVersion))
	}
	invented := differ && (isServed(a) || isServed(b))
	missed := !differ && x.Generation != y.Generation
	if (invented || missed) && (a.Lossy() || b.Lossy()) {
		return "some stored fields are unknown to this version of steward"
	}
	return ""
}

// decodeObject is Object.Decode without the parts that the options leave out, which take most of the time.
func (c *comparer) decodeObject(o *kube.Object) (*unstructured.Unstructured, error) {
	if c.Metadata || isServed(o) || kube.HasLateStatus(o.Group, o.Resource) {
		return o.Decode()
	}
	value, err := o.Typed()
	if u, ok := value.(*unstructured.Unstructured); ok || err != nil {
		return u, err
	}
	if meta, ok := value.(metav1.Object); ok {
		meta.SetManagedFields(nil)
	}
	if status := reflect.ValueOf(value).Elem().FieldByName("Status"); status.IsValid() && !c.Status {
		status.SetZero()
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(value)
	if err != nil {
		return o.Decode() // its error quotes no data
	}
	return &unstructured.Unstructured{Object: fields}, nil
}

// isGenerated reports whether Kubernetes itself writes an object, or the object is nil. The objects of
// operators do not count: nothing promises that they return.
func isGenerated(o *kube.Object) bool {
	if o == nil || prepare.OmitRef(o.Ref) == prepare.Maintained {
		return true
	}
	if !o.Is("", "endpoints") {
		return converge.FateOf(o.Ref, metaOf(o)) == converge.Recreated
	}
	u, err := o.Decode()
	if err != nil {
		return false
	}
	reason, _ := prepare.Omit(u)
	return reason == prepare.Maintained
}

// declaredContent returns the fields that users declare, and whether the object is being deleted.
func declaredContent(u *unstructured.Unstructured) *unstructured.Unstructured {
	content := prepare.Content(u)
	content.SetDeletionTimestamp(u.GetDeletionTimestamp())
	if u.GetAPIVersion() == "v1" && u.GetKind() == "PersistentVolume" { // these change with every binding
		prepare.Carry(content, nil, "spec", "claimRef", "uid")
		prepare.Carry(content, nil, "spec", "claimRef", "resourceVersion")
	}
	return content
}
