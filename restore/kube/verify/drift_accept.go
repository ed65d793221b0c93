package verify

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/restore/kube"
)

// Accepted lists the changes since the restore that the operator has declared intended.
type Accepted struct {
	all      bool
	managers []string
	objects  []kube.Ref // without a name: the whole type
}

// ParseAccepted parses words of the forms all, manager=NAME, TYPE, TYPE/NAME and TYPE/NAMESPACE/NAME.
func ParseAccepted(words []string, resolve func(string) (kube.Type, error)) (a Accepted, err error) {
	for _, word := range words {
		if manager, ok := strings.CutPrefix(word, "manager="); ok && manager != "" {
			a.managers = append(a.managers, manager)
			continue
		}
		if word == "all" {
			a.all = true
			continue
		}
		r, err := parseObject(strings.Split(word, "/"), resolve)
		if err != nil {
			return a, fmt.Errorf("%q: %w", word, err)
		}
		a.objects = append(a.objects, r)
	}
	return a, nil
}

func parseObject(parts []string, resolve func(string) (kube.Type, error)) (kube.Ref, error) {
	t, err := resolve(parts[0])
	switch {
	case err != nil || len(parts) == 1:
		return t.Ref("", ""), err
	case slices.Contains(parts, ""):
	case len(parts) == 2 && !t.Namespaced:
		return t.Ref("", parts[1]), nil
	case len(parts) == 3 && t.Namespaced:
		return t.Ref(parts[1], parts[2]), nil
	}
	if t.Namespaced {
		return kube.Ref{}, errors.New("want TYPE/NAMESPACE/NAME")
	}
	return kube.Ref{}, errors.New("want TYPE/NAME")
}

// With also accepts every change of some objects.
func (a Accepted) With(objects ...kube.Ref) Accepted {
	a.objects = slices.Concat(a.objects, objects)
	return a
}

// HasObject reports whether every change of an object is accepted. A namespace includes its contents.
func (a Accepted) HasObject(r kube.Ref) bool {
	return a.all || slices.ContainsFunc(a.objects, func(o kube.Ref) bool {
		if o.Name == "" {
			return r.Is(o.Group, o.Resource)
		}
		return o == r || o.Is("", "namespaces") && o.Name == r.Namespace
	})
}

// hasManagers reports whether a change has managers, all of which are accepted.
func (a Accepted) hasManagers(managers []string) bool {
	return len(managers) > 0 &&
		!slices.ContainsFunc(managers, func(m string) bool { return !slices.Contains(a.managers, m) })
}
