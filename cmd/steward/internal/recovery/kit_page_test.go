package recovery

import (
	"strings"
	"testing"

	"etcd-steward/backup/repo/kits"
	"etcd-steward/internal/term"
	"etcd-steward/restore/install"
)

// TestKitCommands: what is printed after a restore can be typed as it is.
func TestKitCommands(t *testing.T) {
	k := &RestoredKit{
		Kit: &kits.Kit{Host: "m2"}, args: []string{"--host", "m2", "--id", "ID", "--store", "/a b"},
		Plan: &install.Plan{Files: []install.File{
			{Path: "/etc/crio/crio.conf", Action: install.Write},
			{Path: "/etc/containerd/config.toml", Action: install.Unchanged},
			{Path: "/etc/hosts", Action: install.LeaveOut, Why: "outside"},
		}},
	}
	var p term.Page
	k.PrintResult(&p)
	for _, want := range []string{
		": systemctl restart crio\n", "steward restore kit --to /root/kit --host m2 --id ID --store '/a b'\n",
	} {
		if !strings.Contains(p.String(), want) {
			t.Errorf("%q is missing:\n%s", want, p.String())
		}
	}
	if strings.Contains(p.String(), "restart containerd") {
		t.Errorf("an unchanged runtime is restarted:\n%s", p.String())
	}
}
