package cli

import (
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// TestJourneyKubeadmInit restores a master on which somebody has typed `kubeadm reset` and `kubeadm init`.
// A worker that joined before must then run new pods.
func TestJourneyKubeadmInit(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f, master, _ := newShop(t, 2)
	wantShell(t, master, 0, "", "steward setup --store /srv/backups --ca-keys --yes --new-identity /root/identity.txt")
	// It would store the new cluster, and the restore would ask for a history.
	master.Systemctl(t, "stop", "stewardd")

	master.KubeadmInit(t)
	const restore = "steward restore plan " + siteIdentity
	wantShell(t, master, 0, `(?s)ANOTHER\s+KUBERNETES\s+CA.*steward restore kit --set-aside`, restore+" --dry-run")
	screen := f.journey(1).types(master, restore)
	for _, want := range []string{"Restore that node kit first?", "Reconciled: "} {
		if !strings.Contains(screen, want) {
			t.Errorf("%q is missing", want)
		}
	}
	scaleShop(t, master)
}
