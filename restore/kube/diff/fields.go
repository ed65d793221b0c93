package diff

import (
	"maps"
	"slices"
	"strings"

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

// identifiers are fields that can identify the items of a list, the best first.
var identifiers = [...]string{"name", "mountPath", "containerPort", "port", "ip", "manager", "type", "key"}

// compareLists reports the differences item by item. It returns false for lists that are clearer as a whole.
func (w *walker) compareLists(a, b []any) bool {
	if slices.ContainsFunc(a, isNoMap) || slices.ContainsFunc(b, isNoMap) {
		return w.isSet() && slices.Equal(sortedTexts(a), sortedTexts(b))
	}
	for _, by := range identifiers {
		if inA, inB := indexItems(a, by), indexItems(b, by); inA != nil && inB != nil {
			w.compareNamed(by, a, b, inA, inB)
			return true
		}
	}
	// Without the common end, one inserted item does not make all later ones differ.
	for len(a) > 0 && len(b) > 0 && equal(a[len(a)-1], b[len(b)-1]) {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	for i := range max(len(a), len(b)) {
		var x, y, item any
		if i < len(a) {
			x, item = a[i], a[i]
		}
		if i < len(b) {
			y, item = b[i], b[i]
		}
		w.descend(step{inList: true, index: i, item: item}, x, y)
	}
	return true
}

// compareNamed matches items by a field. Their order counts too: that of init containers or routes matters.
func (w *walker) compareNamed(by string, a, b []any, inA, inB map[any]int) {
	var orderA, orderB []any
	for i, item := range a {
		if _, kept := inB[fieldOf(item, by)]; kept {
			orderA = append(orderA, fieldOf(item, by))
		} else {
			w.descend(step{inList: true, index: i, item: item, by: by}, item, nil)
		}
	}
	for i, item := range b {
		var old any
		if j, kept := inA[fieldOf(item, by)]; kept {
			old, orderB = a[j], append(orderB, fieldOf(item, by))
		}
		w.descend(step{inList: true, index: i, item: item, by: by}, old, item)
	}
	if !w.isSet() {
		w.descend(step{inList: true, index: everyItem, by: by}, orderA, orderB)
	}
}

// indexItems returns the positions of items by the value of a field; nil unless it identifies each of them.
func indexItems(list []any, by string) map[any]int {
	index := map[any]int{}
	for i, item := range list {
		switch id := fieldOf(item, by).(type) {
		case string, int64:
			index[id] = i
		}
		if len(index) <= i {
			return nil
		}
	}
	return index
}

func fieldOf(item any, name string) any {
	m, _ := item.(map[string]any)
	return m[name]
}

func isNoMap(v any) bool {
	_, ok := v.(map[string]any)
	return !ok
}

func sortedTexts(list []any) []string {
	texts := make([]string, len(list))
	for i, v := range list {
		texts[i] = valueText(v)
	}
	slices.Sort(texts)
	return texts
}

const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// isIn reports whether the walker is at a direct child of a path. "" stands for any item of a list.
func (w *walker) isIn(names ...string) bool {
	return slices.EqualFunc(w.path[:len(w.path)-1], names, func(s step, n string) bool { return s.name == n })
}

func (w *walker) fieldName() string { return w.path[len(w.path)-1].name }

// isNoise reports whether the options leave out the present field.
func (w *walker) isNoise() bool {
	// The API server fills in the type and status of a StatefulSet's claims when it reads or writes them.
	inClaim := w.isIn("spec", "volumeClaimTemplates", "")
	switch w.fieldName() {
	case "status":
		return !w.Status && (w.isIn() || inClaim)
	case "apiVersion", "kind":
		return !w.Metadata && w.isIn() || inClaim
	case "uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "selfLink":
		return !w.Metadata && w.isIn("metadata")
	case lastApplied:
		return !w.Metadata && w.isIn("metadata", "annotations")
	}
	return false
}

// isContainer reports whether the present field is a map that means nothing if it is empty.
func (w *walker) isContainer() bool {
	switch w.fieldName() {
	case "metadata", "labels", "annotations", "resources":
		return true
	case "spec", "status", "data", "binaryData":
		return w.isIn()
	}
	return false
}

// isSet reports whether the present field is a list whose order means nothing.
func (w *walker) isSet() bool { return w.isIn("metadata") || w.path[0].name == "status" }

// Hidden stands for a value of a Secret.
const Hidden = "(hidden)"

func isSecret(u *unstructured.Unstructured) bool { return u != nil && u.GetKind() == "Secret" }

// maxPublicAnnotation is above the length of names and digests, and below that of tokens.
const maxPublicAnnotation = 100

// isPublic reports whether a value of the present field of a Secret can be shown. kubectl, kapp and others
// keep copies of the whole object in annotations.
func (w *walker) isPublic(v any) bool {
	switch w.path[0].name {
	case "apiVersion", "kind", "type", "immutable":
		return true
	case "metadata":
		if v == nil || len(w.path) > 1 && w.path[1].name != "annotations" {
			return true
		}
		text, ok := v.(string)
		return ok && len(text) <= maxPublicAnnotation && !strings.ContainsAny(text, "{\n")
	}
	return false
}

func hideValue(v any) any {
	if v == nil {
		return nil
	}
	return Hidden
}
