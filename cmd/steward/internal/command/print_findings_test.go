package command

import (
	"strings"
	"testing"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// TestNextFitsPage checks that the steps after a finding fit 80 columns, and that a command in them can be
// pasted.
func TestNextFitsPage(t *testing.T) {
	const command = "steward restore data-dir --data-dir /var/lib/etcd --name NAME --initial-cluster " +
		"NAME=https://ADDRESS:2380 --initial-advertise-peer-urls https://ADDRESS:2380 --force \"no member is left\" --allow-unsigned 'the signing key was lost with its master'"
	for _, before := range []string{"", "once etcd is stopped on all of the masters of the cluster: "} {
		var p term.Page
		PrintNextSteps(&p, hint.Plain("on each master: steward doctor; "+before+command))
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
	next := hint.F("check the members' disks; read etcd's log; {steward backup list --store %s}", store)
	PrintNextSteps(&p, next)
	for _, want := range []string{" check the members' disks\n", " read etcd's log\n", term.ShellWord(store)} {
		if !strings.Contains(p.String(), want) {
			t.Errorf("%q is missing:\n%s", want, &p)
		}
	}
}

func TestNextKeepsShortCommand(t *testing.T) {
	for n := range 20 {
		var p term.Page
		PrintNextSteps(&p, hint.Plain(strings.Repeat("if so ", n)+"here: steward restore survivor"))
		if !strings.Contains(p.String(), "steward restore survivor\n") {
			t.Errorf("it cannot be pasted:\n%s", &p)
		}
	}
}

func TestSlowDisksShareBlock(t *testing.T) {
	all := []health.Finding{{Kind: "quota", Next: hint.Plain("steward compact")}}
	for _, kind := range []health.Kind{"slow-fsync", "slow-commit"} {
		for _, member := range []string{"m1", "m2", "m3"} {
			all = append(all, health.Finding{Kind: kind, Member: member, Text: "slow disk: 30 ms", Next: hint.Plain("use an SSD")})
		}
	}
	var p term.Page
	PrintFindings(&p, all)
	for text, want := range map[string]int{"SSD": 1, "30 ms": 6, "also m3": 2, "steward compact": 1} {
		if strings.Count(p.String(), text) != want {
			t.Errorf("want %q %d times:\n%s", text, want, &p)
		}
	}
}

// TestStateWithoutLeader is a regression test: the title counted no voter as up, and the finding one.
func TestStateWithoutLeader(t *testing.T) {
	members := []probe.Member{{ID: 1, Name: "m1"}, {ID: 2, Name: "m2"}, {ID: 3, Name: "m3"}}
	s := ClusterStateOf(&probe.View{Answers: []probe.Answer{{ClusterID: 7, MemberID: 1, Members: members}}})
	if got := s.String(); !strings.HasPrefix(got, "3 voters, 1 up, quorum 2: NO QUORUM") || s.Tolerates >= 0 {
		t.Errorf("got %s, tolerates %d", got, s.Tolerates)
	}
}
