package conventions

import (
	"go/ast"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// manual is the directory that `make install` copies whole (integration/release: TestInstalledManual).
const manual = "../../docs/"

// TestIndex: the index links to every page of the manual.
func TestIndex(t *testing.T) {
	const index = manual + "README.md"
	linked := map[string]bool{index: true}
	for _, m := range link.FindAllStringSubmatch(read(t, index), -1) {
		file, _, _ := strings.Cut(m[1], "#")
		linked[filepath.Join(manual, file)] = true
	}
	for page := range pages(t) {
		if strings.HasPrefix(page, manual) && !linked[page] {
			t.Errorf("docs/README.md has no link to %s", page)
		}
	}
}

var (
	// pageName matches the path of any page, and its anchor.
	pageName = regexp.MustCompile(`([\w/-]+\.md)\b(?:#([\w-]+))?`)
	// manualPrefix matches the manual's directory, in the sources or installed.
	manualPrefix = regexp.MustCompile(`^(docs|/+usr/(local/)?share/doc/etcd-steward)/`)
)

// TestNamedPages: every page that a message, a unit, a package or an alert names is in the manual, and so is
// installed and indexed.
func TestNamedPages(t *testing.T) {
	all, n := pages(t), 0
	check := func(where, text string) {
		for _, m := range pageName.FindAllStringSubmatch(text, -1) {
			n++
			page, found := all[manualPrefix.ReplaceAllString(m[1], manual)]
			if !found || m[2] != "" && !anchors(page)[m[2]] {
				t.Errorf("%s names %s, which is not in the manual", where, m[0])
			}
		}
	}
	for p, files := range parseAll(t, false) {
		if !p.product() {
			continue
		}
		for _, f := range files {
			for node := range ast.Preorder(f.File) {
				if lit, ok := node.(*ast.BasicLit); ok {
					check(f.path, strings.ReplaceAll(lit.Value, `\n`, " "))
				}
			}
		}
	}
	for _, path := range append(filesBelow(t, "../../systemd"), manual+"monitoring/alerts.yaml") {
		check(path, read(t, path))
	}
	if n < 10 {
		t.Errorf("only %d names of pages were found", n)
	}
}

// TestNoTestNames: only the contributors' pages name tests.
func TestNoTestNames(t *testing.T) {
	testName := regexp.MustCompile(`\b(Test|Fuzz)[A-Z]\w+`)
	for page, text := range pages(t) {
		forUsers := !strings.HasPrefix(page, manual+"develop/") && !strings.HasSuffix(page, "CONTRIBUTING.md")
		if name := testName.FindString(text); forUsers && name != "" {
			t.Errorf("%s names %s", page, name)
		}
	}
}
