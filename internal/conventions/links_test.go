package conventions

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// link is a Markdown link's target, without its title.
var link = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)`)

// testName is the name of a test in prose; testFunc its definition.
var (
	testName = regexp.MustCompile(`\bTest[A-Z]\w+`)
	testFunc = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
)

// heading is a Markdown heading; its anchor is the text in lower case, without punctuation, spaces as dashes.
var heading = regexp.MustCompile(`(?m)^#+ (.*)$`)

// codeBlock is a fenced block, whose comments look like headings.
var codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```")

// TestLinks: every link from one page of the project to another leads to a file, and to a heading of it, that
// exist. No link leaves the manual, which is installed without the sources.
func TestLinks(t *testing.T) {
	n := 0
	for page, text := range pages(t) {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			n++
			file, anchor, _ := strings.Cut(m[1], "#")
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			if strings.HasPrefix(page, manual) && !strings.HasPrefix(target, manual) {
				t.Errorf("%s links to %s, which is not installed", page, m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s: %v", page, m[1], err)
				continue
			}
			if anchor != "" && !anchors(read(t, target))[anchor] {
				t.Errorf("%s links to %s, which has no such heading", page, m[1])
			}
		}
	}
	if n < 10 {
		t.Errorf("only %d links were found", n)
	}
}

// testPlace is a package in prose, or a test of it: "(`backup/store`: TestWire; TestBadDays)".
var testPlace = regexp.MustCompile("`([a-z0-9/]+)`|\\b(Test[A-Z]\\w+)|[)]")

// TestNamedTests: every test that a page names exists, in the package that the page names before it, so that
// no page claims what nothing holds.
func TestNamedTests(t *testing.T) {
	have, in := map[string]bool{}, map[string]bool{} // in: "backup/store TestWire"
	for _, p := range packages(t) {
		place := strings.TrimPrefix(p.ImportPath, "etcd-steward/")
		in[place] = true
		for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
			for _, m := range testFunc.FindAllStringSubmatch(read(t, filepath.Join(p.Dir, name)), -1) {
				have[m[1]], in[place+" "+m[1]] = true, true
			}
		}
	}
	n := 0
	for page := range pages(t) {
		if !strings.Contains(page, "/docs/") {
			continue
		}
		for _, name := range testName.FindAllString(read(t, page), -1) {
			if n++; !have[name] {
				t.Errorf("%s names %s, which does not exist", page, name)
			}
		}
		place := ""
		for _, m := range testPlace.FindAllStringSubmatch(read(t, page), -1) {
			switch {
			case m[2] == "":
				place = m[1] // "" behind a closing parenthesis
			case in[place] && !in[place+" "+m[2]] && have[m[2]]:
				t.Errorf("%s names %s as a test of %s, which does not have it", page, m[2], place)
			}
		}
	}
	if n < 10 {
		t.Errorf("only %d names of tests were found", n)
	}
}

func anchors(text string) map[string]bool {
	out := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		slug := strings.Map(func(r rune) rune {
			switch {
			case r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '-', r == '_':
				return r
			case r == ' ':
				return '-'
			}
			return -1
		}, strings.ToLower(m[1]))
		out[slug] = true
	}
	return out
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
