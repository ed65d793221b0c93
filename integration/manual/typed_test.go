package manual

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

var (
	fencedBlock = regexp.MustCompile("(?ms)^ *```([^\n]*)\n(.*?)^ *```$")
	comment     = regexp.MustCompile(`\s+#.*`)
)

// TestEveryBlockIsTyped: a test types each block of commands on a task page, or untyped.txt has a reason.
func TestEveryBlockIsTyped(t *testing.T) {
	root := os.DirFS(lab.Root())
	read := func(file string) string { return string(forge.Must(fs.ReadFile(root, file))) }
	byPackage := map[string]string{}
	for _, file := range forge.Must(fs.Glob(root, "*/*/*_test.go")) {
		byPackage[path.Dir(file)] += read(file)
	}
	excuses, used, total := excusesIn(t, read("integration/manual/untyped.txt")), map[excuse]bool{}, 0
	for _, page := range taskPages(root) {
		readers := slices.DeleteFunc(slices.Collect(maps.Values(byPackage)),
			func(tests string) bool { return !strings.Contains(tests, page) })
		for _, block := range fencedBlock.FindAllStringSubmatch(read(page), -1) {
			language, name, _ := strings.Cut(block[1], " ")
			if language != "" && language != "sh" { // other tests compare the screens
				continue
			}
			total++
			// A test takes a block by its name, or has each of its commands in a call of lab.Documented.
			if (name != "" && len(readers) > 0) || hasEveryLine(strings.Join(readers, ""), block[2]) {
				continue
			}
			i := slices.IndexFunc(excuses, func(e excuse) bool {
				return "docs/"+e.page == page && strings.HasPrefix(strings.TrimSpace(block[2]), e.start)
			})
			if i < 0 {
				t.Errorf("%s: no test types this block, and untyped.txt has no reason:\n%s", page, block[2])
				continue
			}
			used[excuses[i]] = true
		}
	}
	for _, e := range excuses {
		if !used[e] {
			t.Errorf("untyped.txt needs no reason for %v", e)
		}
	}
	t.Logf("%d blocks, and %d reasons for those that no test types", total, len(used))
}

// taskPages leaves out the first tutorial, which a test pastes whole.
func taskPages(root fs.FS) []string {
	pages := []string{"docs/RUNBOOK-3AM.md"}
	for dir := range strings.FieldsSeq("start backup restore operate") {
		pages = append(pages, forge.Must(fs.Glob(root, "docs/"+dir+"/*.md"))...)
	}
	return slices.DeleteFunc(pages, func(page string) bool { return page == "docs/start/first-backup.md" })
}

func hasEveryLine(tests, block string) bool {
	for line := range strings.Lines(block) {
		if !strings.Contains(tests, strings.TrimSpace(comment.ReplaceAllString(line, ""))) {
			return false
		}
	}
	return true
}

// An excuse names the blocks of a page that begin with some words.
type excuse struct{ page, start string }

func excusesIn(t *testing.T, list string) (all []excuse) {
	for line := range strings.Lines(list) {
		fields := strings.Split(strings.TrimSpace(line), " | ")
		switch {
		case strings.HasPrefix(line, "#"):
		case len(fields) != 3:
			t.Errorf("untyped.txt: want PAGE | START | REASON in %q", line)
		default:
			all = append(all, excuse{fields[0], fields[1]})
		}
	}
	return all
}
