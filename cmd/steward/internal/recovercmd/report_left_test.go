package recovercmd

import (
	"strings"
	"testing"

	"etcd-steward/internal/term"
)

// TestRevokeNamesLostHosts: after a map, the new hosts have no old key.
func TestRevokeNamesLostHosts(t *testing.T) {
	var p term.Page
	(&report{NewHosts: []string{"n1", "n2"}, lostHosts: []string{"m1", "m2"}}).printLeft(&p)
	text := p.String()
	if !strings.Contains(text, "m1, m2") || strings.Contains(text, "n1") || !strings.Contains(text, "join code") {
		t.Error(text)
	}
}

// TestLeftCommandsStayWhole: a checklist reaches the last screen as text, without marks on its commands.
func TestLeftCommandsStayWhole(t *testing.T) {
	command := "      (umask 077; editor " + strings.Repeat("/directory", 8) + ") && true\n"
	var rep report
	rep.leave("[ ] " + strings.Repeat("word ", 20) + "\n" + command)
	p := term.Page{Width: 80}
	rep.printLeft(&p)
	if text := p.String(); !strings.HasSuffix(text, "word\n"+command) || strings.Count(text, "\n") != 5 {
		t.Errorf("want a folded task and a whole command, got:\n%s", text)
	}
}

// TestRevokeNamesNoNewHost has a machine that was added. Its only key is the one that it uses.
func TestRevokeNamesNoNewHost(t *testing.T) {
	var p term.Page
	var rep report
	rep.noteNewHost("m5", "")
	rep.printLeft(&p)
	if text := p.String(); strings.Contains(text, "m5") || !strings.Contains(text, "each lost master") {
		t.Error(text)
	}
}
