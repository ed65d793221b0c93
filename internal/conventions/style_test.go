package conventions

import (
	"go/ast"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// The numbers of CONTRIBUTING.md.
const (
	maxColumns   = 110
	maxFileLines = 400
	maxFuncLines = 60
	tab          = "    "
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
			if strings.HasSuffix(f.path, "_test.go") {
				continue
			}
			if n := strings.Count(f.text, "\n"); n > maxFileLines {
				t.Errorf("%s has %d lines, more than %d", f.path, n, maxFileLines)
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

// TestColumns: lines of Go and Markdown fit beside each other on a screen. Tables, links, commands and
// strings may be longer, so that a message can be searched for.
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
					strings.Contains(line, "://") || strings.Contains(line, `"`)
			})
		}
	}
	for path, text := range pages(t) {
		check(path, text, "```", func(line string) bool {
			return strings.HasPrefix(line, "|") || !strings.Contains(strings.TrimSpace(line), " ")
		})
	}
}

// TestPages: the pages for emergencies stay short.
func TestPages(t *testing.T) {
	for path, text := range pages(t) {
		if n, most := strings.Count(text, "\n"), maxPageLines[filepath.Base(path)]; most > 0 && n > most {
			t.Errorf("%s has %d lines, more than %d", path, n, most)
		}
	}
}

var maxPageLines = map[string]int{"README.md": 120, "RUNBOOK-3AM.md": 60}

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
