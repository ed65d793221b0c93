package cli

import (
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// checklistCommand matches the commands under "Left for you".
var checklistCommand = regexp.MustCompile(`(?m)^ {6}(\S.*)$`)

// TestJourneyMove restores the only master under a new name and address. Afterwards the old worker runs new
// pods, and a new node joins.
func TestJourneyMove(t *testing.T) {
	lab.Soak(t)
	f, old, worker := newShop(t, 4)
	master, newcomer := f.n.Machines[2], f.n.Machines[3]
	old.Script(t, adminKubectl+"taint node m1 dedicated=masters:PreferNoSchedule")
	screen := wantShell(t, old, 0, "",
		"steward setup --store /srv/backups --ca-keys --yes --new-identity /root/identity.txt")
	old.Script(t, "systemctl stop stewardd; tar cf /root/kept.tar -C / srv/backups root/identity.txt")
	master.InstallSteward(t)
	master.Install(t, old.Root+"/root/kept.tar", "/root/kept.tar")
	old.PowerCut(t)
	master.Script(t, "tar xf /root/kept.tar -C /\n"+printedCard.FindString(screen))

	const restore = "steward restore plan " + siteIdentity
	for _, flag := range []string{" --dry-run", " --yes"} {
		wantShell(t, master, 2, "only of m1.*steward restore plan --map", restore+flag)
	}
	j := f.journey(8)
	_, left, _ := strings.Cut(j.types(master, restore+" --map m1=m3@"+master.IP), "Left for you:")
	wantShell(t, master, 3, "(?s)cluster-info.*old address.*delete node m1",
		"steward kube verify --wait 20s "+siteIdentity)
	for _, line := range checklistCommand.FindAllStringSubmatch(left, -1) {
		switch command := line[1]; {
		case strings.Contains(command, "kubelet.conf"):
			j.types(worker, command)
		case strings.HasPrefix(command, "kubectl --kubeconfig"), strings.HasPrefix(command, "steward kube verify"):
			j.types(master, command)
		}
	}
	scaleShop(t, master)
	wantShell(t, master, 0, "(?s)node-role.kubernetes.io/control-plane.*dedicated", adminKubectl+"get node m3 -o yaml")
	joinByDiscovery(t, newcomer, master)
}

// joinByDiscovery uses a fresh join command, which reads cluster-info and kubeadm-config.
func joinByDiscovery(t *testing.T, newcomer, master *machines.Machine) {
	join := master.Script(t, "kubeadm token create --print-join-command")
	newcomer.Script(t, strings.TrimSpace(join)+" --ignore-preflight-errors all")
	master.Script(t, adminKubectl+"wait --for condition=Ready --timeout 2m node/"+newcomer.Name)
}
