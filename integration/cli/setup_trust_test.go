package cli

import (
	"regexp"
	"testing"

	"etcd-steward/integration/lab"
)

// TestSetupLeavesNoFalseTrust: after a plain setup, health names the identity until it is gone, and the join
// code revokes a key, also beyond its own replacement.
func TestSetupLeavesNoFalseTrust(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m, _ := plainMaster(t)
	const health = "steward health --timeout 1m -o wide 2>&1"
	out := wantShell(t, m, 0, "Join code: ", "steward setup --store /srv/backups --new-identity /srv/id --yes")
	code := "echo " + regexp.MustCompile("Join code: (.*)").FindStringSubmatch(out)[1] + " | "
	wantShell(t, m, 0, "(?s)identity is still on this master.*/srv/id", health)
	out = wantShell(t, m, 3, "identity is still on this master", "touch -d '25 hours ago' /srv/id; "+health)
	m.Script(t, "cp /srv/id /root/elsewhere; "+regexp.MustCompile(`rm \S+`).FindString(out))
	wantShell(t, m, 0, "", health+" >/root/screen && ! grep 'identity is still' /root/screen")

	// A second signing key stands in for a successor.
	old := regexp.MustCompile(`m1 ed25519:\S+=`).FindString(wantShell(t, m, 0, "", "steward config show 2>&1"))
	wantShell(t, m, 0, "changed", "mv /var/lib/steward/signing-key /root/first-key; "+
		code+"steward setup --join --code-file - --yes")
	const revoke = "steward backup trust revoke --yes --join-code-file - 2>&1 "
	wantShell(t, m, 4, `(?s)has 2 keys.*revoke m1 KEY`, code+revoke+"m1")
	wantShell(t, m, 0, "m1 is revoked", code+revoke+old)
	wantShell(t, m, 0, "Join code: ", "steward setup --new-code --yes")
	wantShell(t, m, 0, regexp.QuoteMeta(old[3:])+" .* revoked", "steward backup trust list")
	wantShell(t, m, 0, "", health)
}
