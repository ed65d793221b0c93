package main

import (
	"os"
	"slices"
	"testing"

	"etcd-steward/integration/lab"
)

const sample = `package p

func Quorum(voters int) int { return voters/2 + 1 }

func Label(name string) string { return "member " + name }

func Untested(a, b int) bool { return a < b }
`

func TestOperators(t *testing.T) {
	const head = "package p\nfunc f() { "
	for body, want := range map[string][]string{
		"_, x := g(a < b)":   {"_, x := g(a <= b)", "_, x := g(a >= b)"},
		"x = min(a, 7)":      {"", "x = max(a, 7)", "x = min(a, 8)"},
		"if !a { continue }": {"if false && (!a) { continue }", "if a { continue }", "if !a { break }"},
		"x := T{a: b, c: d}": {"x := T{c: d}", "x := T{a: b, }"},
	} {
		source := []byte(head + body + " }")
		mutants, err := mutantsOf("p.go", source, nil)
		var got []string
		for _, m := range mutants {
			text := string(m.apply(source))
			got = append(got, text[len(head):len(text)-len(" }")])
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v; want %q", body, got, err, want)
		}
	}
}

// TestSubjects: the code that is to be mutated has not moved, and a seed repeats its mutants.
func TestSubjects(t *testing.T) {
	t.Chdir(lab.Root())
	same := func(a, b uint64) bool {
		first, err := draw(subjects, a)
		second, _ := draw(subjects, b)
		if err != nil {
			t.Fatal(err)
		}
		return slices.EqualFunc(first, second, func(a, b candidate) bool { return a.mutant == b.mutant })
	}
	if !same(1, 1) || same(1, 2) {
		t.Error("the order does not depend on the seed alone")
	}
}

func TestOutcomes(t *testing.T) {
	lab.SkipShort(t)
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"go.mod": "module p\n", "p.go": sample,
		"p_test.go": "package p\nimport \"testing\"\n" +
			"func TestP(t *testing.T) { if Quorum(3) != 2 { t.Fail() } }",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for function, want := range map[string]outcome{"Quorum": killed, "Label": invalid, "Untested": survived} {
		drawn, err := draw([]subject{{pattern: "*.go", functions: []string{function}}}, 1)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := drawn[0].subject.try(t.Context(), drawn[0].mutant); got != want || err != nil {
			t.Errorf("%s: outcome %d, %v; want %d", drawn[0], got, err, want)
		}
	}
}
