package screen

import (
	"strings"
	"testing"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// TestNextFitsPage checks that the steps after a finding fit 80 columns, and that a command in them can be
// pasted.
func TestNextFitsPage(t *testing.T) {
	const command = "steward restore data-dir --data-dir /var/lib/etcd --name NAME --initial-cluster " +
		"NAME=https://ADDRESS:2380 --initial-advertise-peer-urls https://ADDRESS:2380 --force \"no member is left\" --allow-unsigned 'the signing key was lost with its master'"
	for _, before := range []string{"", "once etcd is stopped on all of the masters of the cluster: "} {
		var p term.Page
		PrintNext(&p, "on each master: steward doctor; "+before+command)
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

// TestNextKeepsQuotedWords checks that no line breaks within quotes, and that apostrophes quote nothing.
func TestNextKeepsQuotedWords(t *testing.T) {
	const store = "/mnt/the team's disk; second shelf/backups of the production cluster"
	var p term.Page
	PrintNext(&p, hint.F("check the members' disks; read etcd's log; {steward backup list --store %s}", store).String())
	for _, want := range []string{" check the members' disks\n", " read etcd's log\n", term.ShellWord(store)} {
		if !strings.Contains(p.String(), want) {
			t.Errorf("%q is missing:\n%s", want, &p)
		}
	}
}
