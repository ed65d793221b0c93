package health

import (
	"os"
	"strings"
	"testing"
)

// TestDocs: docs/reference/checks.md has a row for every kind, and for no other.
func TestDocs(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/checks.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Findings\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := map[string]int{}
	for line := range strings.SplitSeq(section, "\n") {
		if name, ok := strings.CutPrefix(line, "| `"); ok {
			name, _, _ = strings.Cut(name, "`")
			rows[name]++
		}
	}
	for _, k := range Kinds {
		if rows[string(k)] != 1 {
			t.Errorf("%s has %d rows", k, rows[string(k)])
		}
		delete(rows, string(k))
	}
	if len(rows) > 0 {
		t.Errorf("no kinds: %v", rows)
	}
}
