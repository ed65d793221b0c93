package kube

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
)

// A Query selects objects. The zero Query selects all, including internal ones.
type Query struct {
	Types []Type
	// Namespace does not apply to the cluster-scoped types among Types. Without Types, it excludes all
	// cluster-scoped objects.
	Namespace string
	Name      string
	Selector  Selector
}

// Matches reports whether the query selects an object. An object whose labels cannot be read matches every
// selector, so that callers report it instead of missing it.
func (q Query) Matches(o *Object) bool {
	typed := len(q.Types) > 0
	switch {
	case q.Name != "" && o.Name != q.Name,
		q.Namespace != "" && o.Namespace != q.Namespace && (o.Namespace != "" || !typed),
		typed && !slices.ContainsFunc(q.Types, func(t Type) bool { return o.Is(t.Group, t.Resource) }):
		return false
	case q.Selector.Empty():
		return true
	}
	meta, err := o.Meta()
	return err != nil || q.Selector.Matches(meta.Labels)
}

// A Selector is a label selector. The zero Selector matches everything.
type Selector struct{ parsed labels.Selector }

// ParseSelector parses the argument of kubectl's -l.
func ParseSelector(text string) (Selector, error) {
	parsed, err := labels.Parse(text)
	if err != nil {
		return Selector{}, fmt.Errorf("invalid label selector %q: %w", text, err)
	}
	return Selector{parsed}, nil
}

// Empty reports whether the selector matches everything.
func (s Selector) Empty() bool { return s.parsed == nil || s.parsed.Empty() }

// Matches reports whether the selector matches a set of labels.
func (s Selector) Matches(set map[string]string) bool {
	return s.Empty() || s.parsed.Matches(labels.Set(set))
}

// String returns the selector as an API server takes it.
func (s Selector) String() string {
	if s.Empty() {
		return ""
	}
	return s.parsed.String()
}

// Types returns the built-in types that an API can serve, those of the CRDs, and those of the objects seen so
// far.
func (r *Reader) Types() (all []Type) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, t := range r.types {
		if !t.internal {
			all = append(all, t.Type)
		}
	}
	return all
}

// Discover reads all keys, so that Resolve also knows the types that are neither built in nor have a CRD.
func (r *Reader) Discover(ctx context.Context) error {
	var last *storedType
	for o, err := range r.Objects(ctx, Query{}) {
		if err != nil {
			return err
		}
		if last != nil && last.path != o.of.path {
			r.addType(last) // still missing if none of its objects was readable
		}
		last = o.of
	}
	if last != nil {
		r.addType(last)
	}
	return nil
}

// Resolve returns a type by a name that kubectl accepts: its plural, singular, kind or short name, optionally
// followed by ".GROUP" or ".VERSION.GROUP". The group may be abbreviated. Full names take precedence over
// short ones, and then built-in types over others. A name that is still ambiguous is an error.
func (r *Reader) Resolve(name string) (Type, error) {
	word, qualifier, _ := strings.Cut(strings.ToLower(name), ".")
	r.mu.RLock()
	defer r.mu.RUnlock()
	var found []string
	var best Type
	top := 0
	for _, t := range r.types {
		switch score := t.matchName(word, qualifier); {
		case score > top:
			best, top, found = t.Type, score, []string{t.String()}
		case score == top:
			found = append(found, t.String())
		}
	}
	switch {
	case top == 0:
		return Type{}, fmt.Errorf("%w %q", ErrUnknownType, name)
	case len(found) > 1:
		return Type{}, fmt.Errorf("type %q is ambiguous: %s", name, printable(strings.Join(found, " or ")))
	}
	return best, nil
}

// matchName returns how well a name fits the type; 0 if it does not.
func (t *storedType) matchName(word, qualifier string) (score int) {
	const shortName, builtIn, fullName, fullGroup = 1, 2, 4, 8
	switch {
	case word == "":
		return 0
	case word == t.Resource, word == t.Singular, strings.EqualFold(word, t.Kind) && !t.internal:
		score = fullName
	case slices.Contains(t.ShortNames, word):
		score = shortName
	default:
		return 0
	}
	if t.internal { // kubectl does not know it
		score = shortName
	} else if t.origin == fromTable {
		score += builtIn
	}
	group := t.Group
	if t.Resource == "events" {
		group = cmp.Or(group, "events.k8s.io") // two groups serve the same keys
	}
	version, rest, _ := strings.Cut(qualifier, ".")
	versioned := version == t.Version || slices.Contains(t.versions, version)
	switch {
	case qualifier != "" && (qualifier == group || versioned && (rest == group || rest == t.Group)):
		return score + fullGroup
	case strings.HasPrefix(group, qualifier):
		return score
	}
	return 0
}

// ResolveList resolves names that are separated by commas. A name may also be a category, such as "all".
func (r *Reader) ResolveList(names string) (all []Type, err error) {
	for name := range strings.SplitSeq(names, ",") {
		t, err := r.Resolve(name)
		some := []Type{t}
		if err != nil {
			some = slices.DeleteFunc(r.Types(),
				func(t Type) bool { return !slices.Contains(t.Categories, name) })
		}
		if len(some) == 0 {
			return nil, err
		}
		for _, t := range some {
			if !slices.ContainsFunc(all, func(u Type) bool { return u.Ref("", "") == t.Ref("", "") }) {
				all = append(all, t)
			}
		}
	}
	return all, nil
}
