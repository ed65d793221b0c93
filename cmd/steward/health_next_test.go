package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/cmd/steward/internal/screen"
	"etcd-steward/internal/term"
)

// TestNextExists checks that every steward command in the advice of health exists.
func TestNextExists(t *testing.T) {
	files, err := filepath.Glob("../../membership/health/*.go")
	if err != nil {
		t.Fatal(err)
	}
	roles, _ := filepath.Glob("../../membership/pki/check/*.go")
	files = append(append(files, roles...), "../../docs/operate/health.md", "../../docs/reference/checks.md")
	command := regexp.MustCompile(`\bsteward ([a-z-]+)(?: ([a-z-]+))?`)
	root, n := Tree(confined()).Root, 0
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

// TestNextFitsPage checks that the steps after a finding fit 80 columns, and that a command in them can be
// pasted.
func TestNextFitsPage(t *testing.T) {
	const command = "steward restore data-dir --data-dir /var/lib/etcd --name NAME --initial-cluster " +
		"NAME=https://ADDRESS:2380 --initial-advertise-peer-urls https://ADDRESS:2380 --force \"no member is left\" --allow-unsigned 'the signing key was lost with its master'"
	for _, before := range []string{"", "once etcd is stopped on all of the masters of the cluster: "} {
		var p term.Page
		screen.PrintNext(&p, "on each master: steward doctor; "+before+command)
		for line := range strings.Lines(p.String()) {
			if len(line) > 81 {
				t.Errorf("%d columns: %s", len(line)-1, line)
			}
		}
		if !strings.Contains(p.String(), `"no member is left"`) ||
			!strings.Contains(p.String(), "'the signing key was lost with its master'") {
			t.Errorf("a quoted text is broken:\n%s", &p)
		}
		pasted := strings.Join(strings.Fields(strings.ReplaceAll(p.String(), "\\\n", " ")), " ")
		if !strings.Contains(pasted, command) {
			t.Errorf("a shell would read %q", pasted)
		}
	}
}
