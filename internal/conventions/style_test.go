package conventions

import (
	"go/build"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// The width of a line, as in CONTRIBUTING.md.
const (
	maxColumns = 110
	tab        = "    "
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
	for path, most := range map[string]int{"README.md": 120, "docs/RUNBOOK-3AM.md": 24} {
		if n := strings.Count(read(t, "../../"+path), "\n"); n > most {
			t.Errorf("%s has %d lines, more than %d", path, n, most)
		}
	}
}

// TestNames: package names say what is inside.
func TestNames(t *testing.T) {
	for _, p := range packages(t) {
		for _, bad := range []string{"util", "utils", "common", "helpers", "misc", "pkg"} {
			if slices.Contains(strings.Split(p.name(), "/"), bad) {
				t.Errorf("%s: %q does not say what is inside", p.name(), bad)
			}
		}
	}
}

// TestTopLevel: nothing is tracked at the top that the project did not choose.
func TestTopLevel(t *testing.T) {
	if _, err := os.Stat("../../.git"); err != nil {
		t.Skip("not a git checkout")
	}
	chosen := []string{
		"cmd", "backup", "restore", "membership", "go.mod", "go.sum", "Makefile", "systemd", "integration",
		"docs", "internal", ".ci", ".gitignore", ".golangci.yml", "LICENSE", "README.md",
		"CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md", ".github",
	}
	tracked, err := exec.CommandContext(t.Context(), "git", "-C", "../..", "ls-files", "-z").CombinedOutput()
	if err != nil {
		t.Fatalf("git ls-files: %v: %s", err, tracked)
	}
	for path := range strings.SplitSeq(strings.TrimSuffix(string(tracked), "\x00"), "\x00") {
		if top, _, _ := strings.Cut(path, "/"); !slices.Contains(chosen, top) {
			t.Errorf("%s is tracked; only %v may be at the top of the repository", path, chosen)
		}
	}
}

// TestNoPlaces: no Go file or page names a directory of the machine on which it was written.
func TestNoPlaces(t *testing.T) {
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	places := append(filepath.SplitList(build.Default.GOPATH), checkout, os.Getenv("HOME"))
	texts := pages(t)
	for _, files := range parseAll(t, true) {
		for _, f := range files {
			texts[f.path] = f.text
		}
	}
	for path, text := range texts {
		for _, place := range places {
			if namesPlace(text, place) {
				t.Errorf("%s names %s, a directory of this machine", path, place)
			}
		}
	}
}

// namesPlace reports whether text has the directory as a whole path, or as the start of one. It ignores a
// directory directly below the root, such as /src or /root, and the home directories of the examples.
func namesPlace(text, dir string) bool {
	dir = filepath.Clean(dir)
	if strings.Count(dir, "/") < 2 || slices.Contains(exampleHomes, dir) || !strings.Contains(text, dir) {
		return false
	}
	return regexp.MustCompile(`(^|[^\w.-])` + regexp.QuoteMeta(dir) + `($|[^\w-])`).MatchString(text)
}

// exampleHomes appear in tests and messages, and can also be a contributor's home directory.
var exampleHomes = []string{"/home/core", "/home/me", "/home/u"}

// TestNamesPlace: short and partial paths raise no false alarm.
func TestNamesPlace(t *testing.T) {
	for _, c := range []struct {
		text, dir string
		want      bool
	}{
		{`open("/a/b/file")`, "/a/b", true},
		{"It is in /a/b.", "/a/b/", true},
		{"file:///a/b", "/a/b", true},
		{"/a/bc /a/b-c /x/a/b", "/a/b", false},
		{"/root/.kube/config", "/root", false},
		{"/src/file", "/src/", false},
		{"/home/me/file", "/home/me", false},
		{"/a/b.", "", false},
	} {
		if got := namesPlace(c.text, c.dir); got != c.want {
			t.Errorf("%q names %q: got %t", c.text, c.dir, got)
		}
	}
}

// pages returns the Markdown pages by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	top := []string{"../../README.md", "../../CONTRIBUTING.md", "../../CHANGELOG.md", "../../SECURITY.md"}
	for _, path := range append(top, filesBelow(t, manual)...) {
		if filepath.Ext(path) == ".md" {
			out[path] = read(t, path)
		}
	}
	return out
}

func filesBelow(t *testing.T, dir string) (paths []string) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			paths = append(paths, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return paths
}
