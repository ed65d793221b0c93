package diff

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Options choose what is compared and shown. The zero value leaves out noise and hides the values of Secrets.
type Options struct {
	// Status also compares the status.
	Status bool
	// Metadata also compares uid, resourceVersion, generation, creationTimestamp, managedFields, apiVersion
	// and kubectl's copy of the last applied configuration.
	Metadata bool
	// Secrets shows the values of Secrets, in base64 as the API serves them.
	Secrets bool
	// Content compares only what `kube apply` brings back, and no UIDs. It applies to a Comparison.
	Content bool
}

// A Field is one difference between two versions of an object. Before is nil if the field was added, and
// After if it was removed. The values share memory with the objects.
type Field struct {
	// Path is like spec.containers[name=web].image, spec.rules[0].host or metadata.labels["a.io/b"]. A change
	// of order has a path like spec.initContainers[*].name.
	Path   string `json:"path"`
	Before any    `json:"before,omitempty"`
	After  any    `json:"after,omitempty"`

	steps []step
}

// A step leads into a map by a name, or into a list.
type step struct {
	name   string
	inList bool
	index  int    // of the item; everyItem for the order of a list
	item   any    // as it is afterwards, or was before its removal
	by     string // the field that identifies the item; "" if its index does
}

const everyItem = -1

// Fields returns the differences between two versions of an object, in the order of their paths. A nil object
// has no fields. Items of lists are matched by name where they have one. Null, an empty list and an absent
// field are alike; an empty map is not, because an empty selector selects everything.
func Fields(before, after *unstructured.Unstructured, o Options) []Field {
	w := walker{Options: o, hide: !o.Secrets && (isSecret(before) || isSecret(after))}
	w.compareMaps(contentOf(before), contentOf(after))
	return w.found
}

func contentOf(u *unstructured.Unstructured) map[string]any {
	if u == nil {
		return nil
	}
	return u.Object
}

// maxDepth bounds the length of paths. Values that are nested more deeply are compared as a whole.
const maxDepth = 64

// A walker descends into two objects at once.
type walker struct {
	Options
	hide  bool
	path  []step
	found []Field
}

func (w *walker) descend(s step, a, b any) {
	w.path = append(w.path, s)
	if !w.isNoise() && !equal(a, b) {
		w.compareValues(a, b)
	}
	w.path = w.path[:len(w.path)-1]
}

// compareValues reports how two unequal values differ.
func (w *walker) compareValues(a, b any) {
	mapA, isMapA := a.(map[string]any)
	mapB, isMapB := b.(map[string]any)
	listA, isListA := a.([]any)
	listB, isListB := b.([]any)
	switch {
	case len(w.path) >= maxDepth, w.path[len(w.path)-1].inList && (a == nil || b == nil):
		w.report(a, b)
	case isMapA && isMapB:
		w.compareMaps(mapA, mapB)
	case isMapA && b == nil, isMapB && a == nil:
		if !w.isContainer() && equalMaps(mapA, mapB) {
			w.report(a, b)
		}
		w.compareMaps(mapA, mapB)
	case (isListA || a == nil) && (isListB || b == nil):
		if !w.compareLists(listA, listB) {
			w.report(a, b)
		}
	default:
		w.report(a, b)
	}
}

func (w *walker) compareMaps(a, b map[string]any) {
	names := slices.AppendSeq(slices.AppendSeq(make([]string, 0, len(a)+len(b)), maps.Keys(a)), maps.Keys(b))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		w.descend(step{name: name}, a[name], b[name])
	}
}

func (w *walker) report(a, b any) {
	if w.hide && (!w.isPublic(a) || !w.isPublic(b)) {
		a, b = hideValue(a), hideValue(b)
	}
	w.found = append(w.found, Field{Path: pathText(w.path), Before: a, After: b, steps: slices.Clone(w.path)})
}

// equal reports whether two values of JSON mean the same.
func equal(a, b any) bool {
	switch x := a.(type) {
	case nil:
		y, isList := b.([]any)
		return b == nil || isList && len(y) == 0
	case map[string]any:
		y, ok := b.(map[string]any)
		return ok && equalMaps(x, y)
	case []any:
		y, ok := b.([]any)
		return (ok || b == nil) && slices.EqualFunc(x, y, equal)
	case int64:
		return b == a || b == any(float64(x))
	case float64:
		y, isInteger := b.(int64)
		return b == a || isInteger && float64(y) == x
	case string, bool:
		return a == b
	}
	return valueText(a) == valueText(b)
}

func equalMaps(a, b map[string]any) bool {
	for name, v := range a {
		if !equal(v, b[name]) {
			return false
		}
	}
	for name, v := range b {
		if _, both := a[name]; !both && !equal(nil, v) {
			return false
		}
	}
	return true
}
