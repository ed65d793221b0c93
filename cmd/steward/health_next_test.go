package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/cmd/steward/internal/app"
)

// TestNextExists checks that every steward command in the advice of health exists.
func TestNextExists(t *testing.T) {
	files, err := filepath.Glob("../internal/health/*.go")
	if err != nil {
		t.Fatal(err)
	}
	roles, _ := filepath.Glob("../../membership/pki/check/*.go")
	files = append(append(files, roles...), "../../docs/operate/health.md", "../../docs/reference/checks.md",
		"../../docs/develop/checks.md")
	command := regexp.MustCompile(`\bsteward ([a-z-]+)(?: ([a-z-]+))?`)
	root, n := app.Tree(confined()).Root, 0
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range command.FindAllStringSubmatch(string(text), -1) {
			n++
			c := root.Find(m[1])
			if c == nil || len(c.Commands) > 0 && c.Find(m[2]) == nil {
				t.Errorf("%s: %q is not a command", filepath.Base(path), m[0])
			}
		}
	}
	if n < 30 {
		t.Errorf("only %d commands were found", n)
	}
}
