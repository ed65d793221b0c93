package diff

import (
	"bytes"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/structured-merge-diff/v7/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v7/value"

	"etcd-steward/internal/term"
)

// maxManager is the API server's limit for the name of a field manager.
const maxManager = 128

// Managers returns the field managers that own any of the fields in u, sorted and safe to print. The fields
// must come from Fields, with u as one of the two versions. A manager that sets a field becomes its owner; a
// field that u lacks has none.
func Managers(u *unstructured.Unstructured, fields []Field) []string {
	if u == nil || len(fields) == 0 {
		return nil
	}
	return fieldSets{}.findOwners(u, u.GetManagedFields(), fields)
}

// fieldSets caches parsed sets by their text. The objects of one controller mostly have the same.
type fieldSets map[string]*fieldpath.Set

// parseSet returns the fields of a manager; none if they are malformed.
func (s fieldSets) parseSet(text []byte) *fieldpath.Set {
	const maxSets, maxText = 64, 16 << 10
	if set := s[string(text)]; set != nil {
		return set
	}
	set := &fieldpath.Set{}
	if set.FromJSON(bytes.NewReader(text)) != nil {
		set = &fieldpath.Set{}
	}
	if len(s) == maxSets {
		clear(s)
	}
	if len(text) <= maxText {
		s[string(text)] = set
	}
	return set
}

func (s fieldSets) findOwners(u *unstructured.Unstructured, managed []metav1.ManagedFieldsEntry,
	fields []Field,
) []string {
	// A manager keeps a map that it has created after others have taken over the entries. Therefore only the
	// most specific claims to a field count.
	depths, owners := make([]int, len(fields)), make([][]string, len(fields))
	for _, entry := range managed {
		if entry.FieldsV1 == nil {
			continue
		}
		set := s.parseSet(entry.FieldsV1.GetRawBytes())
		for i, f := range fields {
			depth := claimDepth(set, f)
			if depth == 0 || !hasField(u.Object, f.steps) {
				continue
			}
			if depth > depths[i] {
				depths[i], owners[i] = depth, nil
			}
			if depth == depths[i] {
				owners[i] = append(owners[i], entry.Manager)
			}
		}
	}
	return managerNames(slices.Concat(owners...))
}

func managerNames(names []string) []string {
	for i, name := range names {
		names[i] = term.Clean(excerpt(name, 0, maxManager))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// hasField reports whether an object has a field, or the list without names that the field is in.
func hasField(v any, path []step) bool {
	for _, s := range path {
		switch list, _ := v.([]any); {
		case !s.inList:
			v = fieldOf(v, s.name)
		case s.by == "" || s.index == everyItem:
			return len(list) > 0
		default:
			id := fieldOf(s.item, s.by)
			i := slices.IndexFunc(list, func(item any) bool { return fieldOf(item, s.by) == id })
			if i < 0 {
				return false
			}
			v = list[i]
		}
	}
	return v != nil
}

// claimDepth returns how many steps of a field's path a set owns: all of them, or those that lead to a value
// that it owns as a whole. It returns 0 if the set does not own the field.
func claimDepth(set *fieldpath.Set, f Field) (depth int) {
	for i, s := range f.steps {
		element, ok := findElement(set, s)
		if !ok {
			return 0
		}
		if set, ok = set.Children.Get(element); !ok {
			return i + 1
		}
	}
	if set.Members.Size() == 0 {
		return len(f.steps)
	}
	// Each value of a list such as the finalizers has its own owner. Only those that differ count.
	set.Members.Iterate(func(e fieldpath.PathElement) {
		if e.Value == nil || hasItem(f.Before, *e.Value) != hasItem(f.After, *e.Value) {
			depth = len(f.steps)
		}
	})
	return depth
}

func hasItem(list any, v value.Value) bool {
	items, _ := list.([]any)
	return slices.ContainsFunc(items, func(item any) bool { return equal(item, v.Unstructured()) })
}

// findElement returns the element of a set that a step leads to.
func findElement(set *fieldpath.Set, s step) (found fieldpath.PathElement, ok bool) {
	if !s.inList {
		found = fieldpath.FieldNameElement(s.name)
		_, ok = set.Children.Get(found)
		return found, ok || set.Members.Has(found)
	}
	match := func(e fieldpath.PathElement) {
		if e.Key != nil && !slices.ContainsFunc(*e.Key, func(key value.Field) bool {
			return !equal(key.Value.Unstructured(), fieldOf(s.item, key.Name))
		}) {
			found, ok = e, true
		}
	}
	set.Members.Iterate(match)
	set.Children.Iterate(match)
	return found, ok
}
