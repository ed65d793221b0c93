package diff

import (
	"bytes"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/value"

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
	// A manager keeps a map that it has created after others have taken over the entries. Therefore only the
	// most specific claims to a field count.
	depths, owners := make([]int, len(fields)), make([][]string, len(fields))
	for _, entry := range u.GetManagedFields() {
		set := &fieldpath.Set{}
		if entry.FieldsV1 == nil || set.FromJSON(bytes.NewReader(entry.FieldsV1.GetRawBytes())) != nil {
			continue
		}
		for i, f := range fields {
			depth := claimDepth(set, u.Object, f.steps)
			if depth > depths[i] {
				depths[i], owners[i] = depth, nil
			}
			if depth > 0 && depth == depths[i] {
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

// claimDepth returns how many steps of a path a set owns: all of them, or those that lead to a value that it
// owns as a whole. It returns 0 if the set does not own the field.
func claimDepth(set *fieldpath.Set, object any, path []step) int {
	for _, s := range path {
		if s.inList {
			break
		}
		if object = fieldOf(object, s.name); object == nil {
			return 0
		}
	}
	for i, s := range path {
		element, ok := findElement(set, s)
		if !ok {
			return 0
		}
		if set, ok = set.Children.Get(element); !ok {
			return i + 1
		}
	}
	return len(path)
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
