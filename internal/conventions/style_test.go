package conventions

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// The numbers of CONTRIBUTING.md.
const (
	maxColumns    = 110
	maxFileLines  = 400
	maxFuncLines  = 60
	maxMethods    = 30
	maxExported   = 40
	shortName     = 5
	maxShortNames = 3
	maxPageWords  = 1200 // read in five minutes, tables and commands apart
	tab           = "    "
)

// TestPackageDocs: every package has exactly one doc comment.
func TestPackageDocs(t *testing.T) {
	for p, files := range parseAll(t, true) {
		var docs []string
		for _, f := range files {
			if f.Doc != nil && (len(p.GoFiles) == 0 || !strings.HasSuffix(f.path, "_test.go")) {
				docs = append(docs, f.path)
			}
		}
		if len(docs) != 1 {
			t.Errorf("%s has %d package comments %v, want one", p.name(), len(docs), docs)
		}
	}
}

// TestSizes: files hold one concept, and functions can be read at a glance.
func TestSizes(t *testing.T) {
	for _, files := range parseAll(t, true) {
		for _, f := range files {
			if n := strings.Count(f.text, "\n"); n > maxFileLines {
				t.Errorf("%s has %d lines, more than %d", f.path, n, maxFileLines)
			}
			if strings.HasSuffix(f.path, "_test.go") {
				continue
			}
			for _, d := range f.Decls {
				fn, ok := d.(*ast.FuncDecl)
				if !ok {
					continue
				}
				if n := f.fset.Position(fn.End()).Line - f.fset.Position(fn.Pos()).Line +
					1; n > maxFuncLines {
					t.Errorf("%s: %s has %d lines, more than %d", f.path, fn.Name.Name, n, maxFuncLines)
				}
			}
		}
	}
}

// TestColumns: lines of Go and Markdown fit beside each other on a screen. Tables, links, commands and raw
// strings may be longer.
func TestColumns(t *testing.T) {
	check := func(path, text, quote string, longer func(line string) bool) {
		quoted := false
		for i, line := range strings.Split(text, "\n") {
			was := quoted
			quoted = quoted != (strings.Count(line, quote)%2 == 1)
			n := utf8.RuneCountInString(strings.ReplaceAll(line, "\t", tab))
			if n > maxColumns && !was && !longer(line) {
				t.Errorf("%s:%d has %d columns, more than %d", path, i+1, n, maxColumns)
			}
		}
	}
	for _, files := range parseAll(t, true) {
		for _, f := range files {
			check(f.path, f.text, "`", func(line string) bool {
				return strings.Contains(line, "`") || strings.Contains(line, "//nolint") ||
					strings.Contains(line, "://") || onlyStrings.MatchString(line)
			})
		}
	}
	for path, text := range pages(t) {
		check(path, text, "```", func(line string) bool {
			return strings.HasPrefix(line, "|") || !strings.Contains(strings.TrimSpace(line), " ")
		})
	}
}

// TestPages: every page can be read in five minutes, and README in less.
func TestPages(t *testing.T) {
	for path, text := range pages(t) {
		words, quoted := 0, false
		for line := range strings.Lines(text) {
			if strings.HasPrefix(strings.TrimSpace(line), "```") {
				quoted = !quoted
			} else if !quoted && !strings.HasPrefix(line, "|") {
				words += len(strings.Fields(line))
			}
		}
		// The rounds of a benchmark are data.
		if words > maxPageWords && filepath.Base(path) != "BENCHMARKS.md" {
			t.Errorf("%s has %d words of prose, more than %d", path, words, maxPageWords)
		}
		if n, most := strings.Count(text, "\n"), maxPageLines[filepath.Base(path)]; most > 0 && n > most {
			t.Errorf("%s has %d lines, more than %d", path, n, most)
		}
	}
}

var maxPageLines = map[string]int{"README.md": 120, "RUNBOOK-3AM.md": 60}

// onlyStrings is a row of a table of texts, such as files or lines of logs.
var onlyStrings = regexp.MustCompile(`^\s*("[^"]*"|\x60[^\x60]*\x60):?\s*("[^"]*"|\w+)?,?$`)

// TestTypes: no type does everything, and no package offers too much.
func TestTypes(t *testing.T) {
	for p, files := range parseAll(t, false) {
		methods, exported := map[string]int{}, 0
		for _, f := range files {
			for _, d := range f.Decls {
				fn, ok := d.(*ast.FuncDecl)
				if ok && fn.Recv != nil {
					methods[receiver(fn)]++
				} else {
					exported += exportedNames(d)
				}
			}
		}
		for name, n := range methods {
			if p.product() && n > maxMethods {
				t.Errorf("%s.%s has %d methods, more than %d", p.name(), name, n, maxMethods)
			}
		}
		if p.product() && exported > maxExported {
			t.Errorf("%s has %d exported names, more than %d", p.name(), exported, maxExported)
		}
	}
}

func receiver(fn *ast.FuncDecl) string {
	x := fn.Recv.List[0].Type
	if star, ok := x.(*ast.StarExpr); ok {
		x = star.X
	}
	if index, ok := x.(*ast.IndexExpr); ok {
		x = index.X
	}
	return x.(*ast.Ident).Name
}

func exportedNames(d ast.Decl) (n int) {
	var names []*ast.Ident
	switch d := d.(type) {
	case *ast.FuncDecl:
		names = append(names, d.Name)
	case *ast.GenDecl:
		for _, s := range d.Specs {
			switch s := s.(type) {
			case *ast.TypeSpec:
				names = append(names, s.Name)
			case *ast.ValueSpec:
				names = append(names, s.Names...)
			}
		}
	}
	for _, name := range names {
		if name.IsExported() {
			n++
		}
	}
	return n
}

// habits are short names that every Go programmer reads without looking them up.
var habits = []string{
	"add", "close", "do", "init", "main", "next", "open", "parse", "read", "run", "start", "stop", "write",
}

// TestShortNames: a name can be searched for. A short verb that ten packages declare cannot.
func TestShortNames(t *testing.T) {
	declared := map[string][]string{}
	for p, files := range parseAll(t, false) {
		if !p.product() {
			continue
		}
		for _, f := range files {
			for _, d := range f.Decls {
				fn, ok := d.(*ast.FuncDecl)
				if ok && !fn.Name.IsExported() && len(fn.Name.Name) <= shortName {
					declared[fn.Name.Name] = append(declared[fn.Name.Name], f.path)
				}
			}
		}
	}
	for name, paths := range declared {
		if len(paths) > maxShortNames && !slices.Contains(habits, name) {
			t.Errorf("%s is declared %d times, more than %d; say what it acts on: %v", name, len(paths),
				maxShortNames, paths)
		}
	}
}

// TestNames: package names say what is inside, and nothing is at the top that the project did not choose.
func TestNames(t *testing.T) {
	for _, p := range packages(t) {
		for _, bad := range []string{"util", "utils", "common", "helpers", "misc", "pkg"} {
			if slices.Contains(strings.Split(p.name(), "/"), bad) {
				t.Errorf("%s: %q does not say what is inside", p.name(), bad)
			}
		}
	}
	chosen := []string{
		"cmd", "backup", "restore", "membership", "go.mod", "go.sum", "Makefile", "systemd", "integration",
		"docs", "internal", ".ci", ".git", ".gitignore", ".golangci.yml", "LICENSE", "README.md",
		"CONTRIBUTING.md", "CHANGELOG.md", "bin", ".cache",
	}
	top, err := os.ReadDir("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range top {
		if !slices.Contains(chosen, e.Name()) {
			t.Errorf("%s is at the top of the repository; only %v may be", e.Name(), chosen)
		}
	}
}

// TestNoPlaces: the repository names no machine's paths.
func TestNoPlaces(t *testing.T) {
	for _, files := range parseAll(t, true) {
		for _, f := range files {
			for _, bad := range []string{"/wo" + "rk/", "/root" + "/go", "proxy.golang" + ".org"} {
				if strings.Contains(f.text, bad) {
					t.Errorf("%s names %q", f.path, bad)
				}
			}
		}
	}
}

// pages returns the Markdown pages by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, pattern := range []string{"../../*.md", "../../docs/*.md", "../../docs/monitoring/*.md"} {
		paths, err := filepath.Glob(pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("%s: %v, %v", pattern, paths, err)
		}
		for _, path := range paths {
			out[path] = read(t, path)
		}
	}
	return out
}
