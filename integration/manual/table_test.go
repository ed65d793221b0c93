package manual

import (
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/integration/forge"
)

func TestTable(t *testing.T) {
	const (
		stale = "a\n<!-- x -->\nold\n<!-- end -->\nb\n"
		fresh = "a\n<!-- x -->\n| Key | Meaning |\n|---|---|\n| k | one \\| two |\n<!-- end -->\nb\n"
		open  = "<!-- x -->\nprose\n<!-- y -->\n<!-- end -->\n"
	)
	for _, c := range []struct {
		name, page, meaning, after string
		update, ok                 bool
	}{
		{name: "fresh", page: fresh, meaning: "one |\ntwo\n", after: fresh, ok: true},
		{name: "stale", page: stale, meaning: "one | two", after: stale},
		{name: "updated", page: stale, meaning: "one | two", update: true, after: fresh, ok: true},
		{name: "no description", page: stale, meaning: " ", update: true, after: stale},
		{name: "no markers", page: "a\n", meaning: "one", update: true, after: "a\n"},
		{name: "no end", page: open, meaning: "one", update: true, after: open},
	} {
		path := filepath.Join(t.TempDir(), "page.md")
		if err := os.WriteFile(path, []byte(c.page), 0o600); err != nil {
			t.Fatal(err)
		}
		err := checkTable(path, "x", [][]string{{"Key", "Meaning"}, {"k", c.meaning}}, c.update)
		after := string(forge.Must(os.ReadFile(path)))
		if (err == nil) != c.ok || after != c.after {
			t.Errorf("%s: got %v and the page %q", c.name, err, after)
		}
	}
}
