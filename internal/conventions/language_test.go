package conventions

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// calques are words and phrases of translated English, each with what to write instead.
var calques = []struct{ pattern, instead string }{
	{`br[eo]a?ke?n? off`, "interrupted"},
	{`anew`, "again"},
	{`(gone|lost|away) for good`, "permanently lost"},
	{`folders?`, "directory"},
	{`mend(s|ed|ing)?`, "fix"},
	{`tak(e|es|en|ing) away`, "remove"},
	{`looks? whether`, "check whether"},
	{`(he|his|him|himself)`, "they, or name the role"},
	{`(is|are) there not|there (is|are) not`, "name the subject: \"X not found\""},
	{`who may`, "users who can"},
	{`quorum is (never )?bet`, "quorum is at risk"},
	{`nobody is`, "name what is missing"},
	{`in a circle`, "dependency cycle"},
	{`walls`, "packages, import rules"},
}

// TestLanguage: what people read has no calques.
func TestLanguage(t *testing.T) {
	var all []string
	for _, c := range calques {
		all = append(all, c.pattern)
	}
	any := calque(strings.Join(all, "|"))
	for path, text := range prose(t) {
		for i, line := range strings.Split(text, "\n") {
			found := any.FindString(line)
			if found == "" {
				continue
			}
			for _, c := range calques {
				if calque(c.pattern).MatchString(line) {
					t.Errorf("%s:%d: %q: write %s", path, i+1, found, c.instead)
				}
			}
		}
	}
}

func calque(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`(?i)\b(` + pattern + `)\b`)
}

// prose returns every file that people read, by path.
func prose(t *testing.T) map[string]string {
	t.Helper()
	out := pages(t)
	for _, files := range parseAll(t, true) {
		for _, f := range files {
			if !strings.HasPrefix(f.path, "internal/conventions/") {
				out[f.path] = f.text
			}
		}
	}
	for _, dir := range []string{"../../cmd", "../../systemd"} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() && filepath.Ext(path) != ".go" {
				out[path] = read(t, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	out["../../Makefile"] = read(t, "../../Makefile")
	return out
}
