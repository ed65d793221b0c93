package manual

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

func TestStale(t *testing.T) {
	s := Screen{Text: "$ steward backup list \\\n  --all\n...\n2 backups, 20 KiB in /srv/backups, proven\n"}
	for output, fresh := range map[string]bool{
		"a warning\n1 backup, 872 B in\n  /tmp/x, proven\n":   true,
		"1 backup, 872 B in /tmp/x, \x1b[Kproven\r\n":         true,
		"1 backup, 872 B in /tmp/x, unproven\n":               false,
		"1 snapshot, 872 B in /tmp/x, proven\n":               false,
		"1 backup, 872 B stored in /tmp/x, proven\n":          false,
		"\x1b[?1049h1 backup, 8 B in /x, proven\x1b[?1049l\n": false,
	} {
		if err := s.compare(Plain(output)); (err == nil) != fresh {
			t.Errorf("%q: got %v, want fresh: %t", output, err, fresh)
		}
	}
}

var checked = regexp.MustCompile(`(?m)manual\.Shows\([\w.]+, "([\w-]+)"|^shows ([\w-]+)$`)

// TestEveryScreenIsChecked also finds a check whose screen is gone, in tests that only the soak runs.
func TestEveryScreenIsChecked(t *testing.T) {
	root, names := os.DirFS(lab.Root()), map[string]bool{}
	patterns := []string{"cmd/steward/testdata/*.txtar"}
	for top := range strings.FieldsSeq("backup cmd integration internal membership restore") {
		patterns = append(patterns, top+"/*/*_test.go")
	}
	for _, pattern := range patterns {
		for _, file := range forge.Must(fs.Glob(root, pattern)) {
			for _, m := range checked.FindAllStringSubmatch(string(forge.Must(fs.ReadFile(root, file))), -1) {
				names[m[1]+m[2]] = true
			}
		}
	}
	all := forge.Must(Screens())
	for _, s := range all {
		if !names[s.Name] {
			t.Errorf("%s: no test checks the screen %s", s.Page, s.Name)
		}
	}
	for name := range names {
		if !slices.ContainsFunc(all, func(s Screen) bool { return s.Name == name }) {
			t.Errorf("no page has the screen %s", name)
		}
	}
}

func TestEveryTaskHasAScreen(t *testing.T) {
	all := forge.Must(Screens())
	for _, dir := range strings.Fields("start backup restore operate") {
		for _, page := range forge.Must(fs.Glob(os.DirFS(lab.Root()), "docs/"+dir+"/*.md")) {
			// The first has no commands. The second is pasted whole, and compared with more rigour.
			exempt := page == "docs/start/concepts.md" || page == "docs/start/first-backup.md"
			if !exempt && !slices.ContainsFunc(all, func(s Screen) bool { return s.Page == page }) {
				t.Errorf("%s shows no output", page)
			}
		}
	}
}
