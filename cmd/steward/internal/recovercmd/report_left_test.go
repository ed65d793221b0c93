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
	if !strings.Contains(text, "m1, m2") || strings.Contains(text, "n1") || !strings.Contains(text, "own machine") {
		t.Error(text)
	}
}
