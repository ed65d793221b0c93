package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// keepForCard packs the files that Helm's card lists.
const keepForCard = "cd /; tar cf /root/kept.tar etc/kubernetes " +
	"var/lib/kubelet/pki var/lib/kubelet/*.yaml var/lib/kubelet/kubeadm-flags.env"

// TestJourneyHelm loses the only master's disk twice, and restores from the same card and the same copies of
// its files. The second restore must have what was written after the first.
func TestJourneyHelm(t *testing.T) {
	lab.Soak(t)
	f, master, _ := newShop(t, 2)
	f.prepareHelm(master)
	notes := wantShell(t, master, 0, "RECOVERY CARD", asAdmin+
		"helm install -n kube-system --wait --timeout 3m backup etcd-steward-*.tgz -f values.yaml")
	_, lastStep, _ := strings.Cut(notes, "# Finally")
	master.Script(t, keepForCard)
	kept := filepath.Join(t.TempDir(), "kept.tar")
	err := os.WriteFile(kept, []byte(master.ReadFile(t, "/root/kept.tar")), 0o600)
	if err != nil {
		t.Fatal(err)
	}

	written := []string{"before", "between"}
	for i, name := range written {
		master.Script(t, asAdmin+"kubectl -n kube-system rollout status --timeout 3m daemonset/backup")
		master.Script(t, adminKubectl+"create configmap "+name)
		f.awaitRecordedByPod(master, name)
		f.replaceHelmMaster(master, kept)

		j := f.journey(3)
		j.typed = append(j.typed, "the card")
		wantShell(t, master, 0, "^$", helmCard.FindString(notes))
		screen := j.types(master, f.operatorKeys()+"steward restore plan "+siteIdentity)
		if !strings.Contains(screen, "Reconciled: ") || strings.Contains(screen, "forged") {
			t.Errorf("restore %d has not ended well", i+1)
		}
		j.types(master, asAdmin+j.reads(lastStep, "kubectl"))
		master.Script(t, adminKubectl+"get configmap "+strings.Join(written[:i+1], " "))
	}
	scaleShop(t, master)
}

// replaceHelmMaster leaves a new machine with the packages, the images, the kept files and the identity.
func (f *fleet) replaceHelmMaster(m *machines.Machine, kept string) {
	t := f.t
	m.Wipe(t)
	m.InstallKubeadm(t)
	m.InstallSteward(t)
	m.ImportSteward(t)
	m.Install(t, kept, "/root/kept.tar")
	m.Script(t, "tar xf /root/kept.tar -C /; systemctl restart kubelet")
	m.WriteFile(t, "/root/identity.txt", f.identity.String(), 0o600, "")
}

// awaitRecordedByPod waits until the store has the creation of a ConfigMap.
func (f *fleet) awaitRecordedByPod(master *machines.Machine, name string) {
	get := f.operatorKeys() + "steward keys get /registry/configmaps/shop/" + name + " " + siteIdentity +
		" --store " + f.s3.URL() + " --s3-endpoint " + f.s3.Endpoint + " --s3-ca-file /root/s3-ca" +
		" --allow-unsigned 'the card is not pasted yet'"
	master.WriteFile(f.t, "/root/identity.txt", f.identity.String(), 0o600, "")
	master.Install(f.t, f.s3.CA.File, "/root/s3-ca")
	lab.Eventually(f.t, 2*time.Minute, "the pod has recorded "+name, func() error {
		return master.Run(f.t.Context(), "sh", "-c", get).Err()
	})
}
