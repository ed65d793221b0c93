package compat

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

// A list has lines in named sections. Its file in testdata is a txtar archive.
type list map[string][]string

func (l list) add(section, line string) {
	if !slices.Contains(l[section], line) {
		l[section] = append(l[section], line)
	}
}

func (l list) sections() []string { return slices.Sorted(maps.Keys(l)) }

func (l list) String() string {
	var text strings.Builder
	for _, name := range l.sections() {
		fmt.Fprintf(&text, "-- %s --\n%s\n", name, strings.Join(l[name], "\n"))
	}
	return text.String()
}

// newRelease returns the name of the release that this run records, or "".
func newRelease() string { return os.Getenv("STEWARD_RELEASE") }

// releasedList reads a list. If a release is being recorded, current replaces the list once the test has
// passed. So recording cannot hide an incompatible change, and the newest list covers all earlier ones.
func releasedList(t *testing.T, name string, current list) list {
	t.Helper()
	path := "testdata/" + name + ".txt"
	released := list{}
	for _, f := range txtar.Parse([]byte(readFile(t, path))).Files {
		released[f.Name] = strings.Split(strings.TrimSpace(string(f.Data)), "\n")
	}
	if len(released) == 0 && newRelease() == "" {
		t.Fatalf("%s is empty", path)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("compared with integration/compat/%s; see docs/develop/testing.md", path)
		} else if newRelease() != "" {
			check(t, os.WriteFile(path, fmt.Appendf(nil,
				"Recorded from release %s. See docs/develop/testing.md.\n%s", newRelease(), current), 0o600))
		}
	})
	return released
}

// missingLines returns the released lines that no current one satisfies. An optional field can become
// mandatory.
func missingLines(released, current []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(line string) bool {
		return slices.Contains(current, line) || slices.Contains(current, strings.TrimSuffix(line, optional))
	})
}

// removals describes the released sections and lines that current lacks.
func removals(released, current list) (problems []string) {
	for _, name := range released.sections() {
		if current[name] == nil {
			problems = append(problems, name+": removed")
			continue
		}
		for _, line := range missingLines(released[name], current[name]) {
			problems = append(problems, fmt.Sprintf("%s: %q was removed or changed", name, line))
		}
	}
	return problems
}

// differences is like removals, but also describes additions and a changed order.
func differences(released, current list) []string {
	problems := removals(released, current)
	for _, name := range current.sections() {
		before, now := released[name], current[name]
		if before == nil {
			problems = append(problems, fmt.Sprintf("%s: unknown document; if it is not stored, add its "+
				"encoder to printers or transients, otherwise add this to the list:\n%s",
				name, list{name: now}))
			continue
		}
		added := missingLines(now, before)
		for _, line := range added {
			problems = append(problems, fmt.Sprintf("%s: %q was added, which the last release would call "+
				"damage; raise the version of the document's kind, then add the line to the list", name, line))
		}
		if len(added) == 0 && len(before) == len(now) && !slices.Equal(before, now) {
			problems = append(problems, name+": the order of fields changed; IDs and signatures depend on it")
		}
	}
	return problems
}

// undoRenames returns current under the released names, since Go names are no part of a JSON document. A
// section that has disappeared is paired with the smallest new one that has all its lines. The largest choose
// first, since they have the fewest candidates.
func undoRenames(released, current list) list {
	out := maps.Clone(current)
	for _, old := range slices.Backward(released.bySize()) {
		for _, name := range current.bySize() {
			if out[old] == nil && released[name] == nil && len(missingLines(released[old], out[name])) == 0 {
				out[old] = out[name]
				delete(out, name)
			}
		}
	}
	return out
}

func (l list) bySize() []string {
	names := l.sections()
	slices.SortStableFunc(names, func(a, b string) int { return len(l[a]) - len(l[b]) })
	return names
}

func report(t *testing.T, problems []string) {
	t.Helper()
	for _, p := range problems {
		t.Error(p)
	}
}

// TestComparisons checks which changes of a list the guards accept.
func TestComparisons(t *testing.T) {
	released := list{"a": {"x", "y"}, "b": {"x"}}
	for name, c := range map[string]struct {
		current          list
		compatible, same bool
	}{
		"unchanged":        {released, true, true},
		"renamed":          {list{"c": {"x", "y"}, "d": {"x"}}, true, true},
		"field added":      {list{"a": {"x", "y", "z"}, "b": {"x"}}, true, false},
		"document added":   {list{"a": {"x", "y"}, "b": {"x"}, "c": {"x"}}, true, false},
		"reordered":        {list{"a": {"y", "x"}, "b": {"x"}}, true, false},
		"field removed":    {list{"a": {"x"}, "b": {"x"}}, false, false},
		"made optional":    {list{"a": {"x", "y" + optional}, "b": {"x"}}, false, false},
		"document removed": {list{"a": {"x", "y"}}, false, false},
		"renamed and cut":  {list{"c": {"x"}, "b": {"x"}}, false, false},
	} {
		current := undoRenames(released, c.current)
		if got := removals(released, current); (got == nil) != c.compatible {
			t.Errorf("%s: removals are %q", name, got)
		}
		if got := differences(released, current); (got == nil) != c.same {
			t.Errorf("%s: differences are %q", name, got)
		}
	}
}
