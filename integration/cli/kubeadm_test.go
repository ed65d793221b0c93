package cli

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

const adminKubectl = "kubectl --kubeconfig /etc/kubernetes/admin.conf -n shop "

const shopWorkload = `apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {hostNetwork: true, containers: [{name: web, image: "lab.invalid/pause:1"}]}
`

var (
	printedCard     = regexp.MustCompile(`(?s)# RECOVERY CARD.*# steward recover --card-file FILE\n`)
	printedJoinCode = regexp.MustCompile(`(?m)^  (steward setup --join .*)\nJoin code: (.*)$`)
	daemonKeys      = []string{"access key ID", "backup", "secret key", "backupbackup"}
)

// kubeadmSite has masters of the real kubeadm, and what their operator has kept of `steward setup`.
type kubeadmSite struct {
	*fleet
	m1         *machines.Machine
	card, code string
	shopUID    string
}

// TestRunbook restores the only master three times: with just a snapshot file, after it has lost etcd's data,
// and by the runbook after it has lost its disk. Then only the card, the identity and S3 keys are left.
func TestRunbook(t *testing.T) {
	lab.System(t)
	t.Parallel()
	s := newKubeadmSite(t, 1)
	if again := wantShell(t, s.m1, 0, "", "steward setup --card"); again != s.card {
		t.Errorf("setup has printed another card:\n%s", s.card)
	}
	s.loseData()
	s.wipe()
	runbook, err := os.ReadFile(lab.Path("docs/RUNBOOK-3AM.md"))
	if err != nil {
		t.Fatal(err)
	}
	d := &desk{fleet: s.fleet, code: "lost"}
	screen := d.recovers(s.m1, runbookBlock.FindStringSubmatch(string(runbook))[2])
	if !strings.Contains(screen, "# RECOVERY CARD") || d.code == "lost" || !strings.Contains(screen, "has reconciled") {
		t.Error("want a new join code with a new card, and a check of Kubernetes")
	}
	s.wantWorking()
}

// TestRestoreThreeMasters loses all disks. The card is from before the other masters joined.
func TestRestoreThreeMasters(t *testing.T) {
	lab.Soak(t)
	s := newKubeadmSite(t, 3)
	s.wipe()
	restores := s.typeRestoreCommands(emptyMastersLoss)
	manual.Shows(t, "restore-empty-master", restores[0].seen())
	for _, i := range []int{2, 0, 1} {
		command := restores[i].awaits(`Left for you:\s+\[ \] Start stewardd.*\s+(.* --join)`)[1]
		if i == 2 { // too early: its warning must end when the first master has joined
			command += " || test $? = 3"
		}
		converse(t, s.n.Machines[i], command, append(daemonKeys, "Join code", s.code, "[y/N]", "y")...)
	}
	s.wantWorking()
	s.restoreUnreconciled()
}

// newKubeadmSite accepts the defaults of setup. The masters' S3 keys have the backup role.
func newKubeadmSite(t *testing.T, masters int) *kubeadmSite {
	return newKubeadmSiteOn(t, machines.Start(t, machines.Options{Count: masters}))
}

func newKubeadmSiteOn(t *testing.T, n *machines.Net) *kubeadmSite {
	n.Kubeadm(t)
	s3 := lab.StartS3(t, lab.S3Options{Host: n.HostIP, Accounts: true})
	GiveRoles(t, s3, "lab")
	ca, err := os.ReadFile(s3.CA.File)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range n.Machines {
		m.InstallSteward(t)
		m.WriteFile(t, "/root/ca.pem", string(ca), 0o600, "")
	}
	s := &kubeadmSite{fleet: &fleet{t: t, n: n, s3: s3}, m1: n.Machines[0]}
	s.m1.WriteFile(t, "/root/web.yaml", shopWorkload, 0o600, "")
	s.shopUID = s.m1.Script(t, adminKubectl+"create namespace shop -o jsonpath={.metadata.uid}")
	s.m1.Script(t, adminKubectl+"create -f /root/web.yaml")
	s.m1.Script(t, adminKubectl+"rollout status --timeout 5m deployment/web")
	if len(n.Machines) == 1 {
		s.restoreFromFile()
	}

	screen := converse(t, s.m1,
		"steward setup --s3-ca-file /root/ca.pem --store "+s3.URL()+" --s3-endpoint "+s3.Endpoint,
		append(daemonKeys, "Public keys", "", "[Y/n]", "maybe", "[Y/n]", "", "[y/N]", "y")...)
	join := printedJoinCode.FindStringSubmatch(screen)
	s.card, s.code = printedCard.FindString(screen), join[2]
	if s.card == "" || regexp.MustCompile("AGE-SECRET|backupbackup|NOT IN|NO NODE|"+s.code).MatchString(s.card) {
		t.Fatal("want a card without secrets, for a complete kit")
	}
	_, secret, _ := strings.Cut(strings.TrimSpace(s.m1.ReadFile(t, defaultIdentity)), "\n")
	if s.identity, err = age.ParseX25519Identity(secret); err != nil {
		t.Fatal(err)
	}
	s.m1.Must(t, "rm", defaultIdentity)
	for _, m := range n.Machines[1:] {
		converse(t, m, join[1], append(daemonKeys, "Join code", s.code, "[y/N]", "y")...)
	}
	return s
}

// loseData lets kubeadm's manifest start an empty etcd, which stewardd backs up, and then restores.
func (s *kubeadmSite) loseData() {
	t, m := s.t, s.m1
	m.PowerCut(t)
	if err := os.RemoveAll(m.Root + "/var/lib/etcd"); err != nil {
		t.Fatal(err)
	}
	// As after kubeadm init. The restore from the file has made the manifest refuse an empty start.
	const manifest = "/etc/kubernetes/manifests/etcd.yaml"
	m.WriteFile(t, manifest, strings.Replace(m.ReadFile(t, manifest), "state=existing", "state=new", 1), 0o600, "")
	m.Boot(t)
	lab.Eventually(t, 3*time.Minute, "the empty cluster is backed up", func() error {
		return m.Run(t.Context(), "sh", "-c", `steward backup list -o json | grep '"timeline": ".*-2"' &&
steward backup list | grep 'signed by: m1 ([2-9])'`).Err()
	})
	wantShell(t, m, 3, "NOT PROVEN", "steward setup")
	restore := s.typeRestoreCommands(runbookLoss{"(?s)CRITICAL.*history-break", func(a *attendant, identity string) {
		a.answers("Age secret key", identity)
		a.answers("Use which history", "1")
		a.lines-- // a choice, like "y"
	}})[0]
	_, planned, _ := strings.Cut(restore.seen(), "Use which history")
	wantOneScreen(t, planned, "Restore the cluster?")
	if strings.Contains(restore.seen(), "Start stewardd") {
		t.Error("stewardd runs, and the restore asks to start it")
	}
	s.wantShop()
}

// wipe replaces all disks, installs the programs, and pastes the card.
func (s *kubeadmSite) wipe() {
	for _, m := range s.n.Machines {
		m.Wipe(s.t)
	}
	for _, m := range s.n.Machines {
		m.InstallKubeadm(s.t)
		m.InstallSteward(s.t)
		wantShell(s.t, m, 2, "recovery card", "steward restore plan")
		wantShell(s.t, m, 0, "^$", s.card)
	}
}

// wantShop checks that the namespace is back, and that no master sees a break.
func (s *kubeadmSite) wantShop() {
	for _, m := range s.n.Machines {
		if out := wantShell(s.t, m, 0, "Cluster main", "steward health --timeout 1m || :"); strings.Contains(out, "history-break") {
			s.t.Errorf("%s reports a break after the restore", m.Name)
		}
	}
	wantShell(s.t, s.m1, 0, "^"+s.shopUID+"$", adminKubectl+"get namespace shop -o jsonpath={.metadata.uid}")
}

// wantWorking uses the controller manager, stewardd and kubeadm.
func (s *kubeadmSite) wantWorking() {
	t := s.t
	s.wantShop()
	s.m1.Script(t, adminKubectl+"scale --replicas 2 deployment/web")
	s.m1.Script(t, adminKubectl+"rollout status --timeout 5m deployment/web")
	s.m1.Script(t, adminKubectl+"create configmap later")
	for _, m := range s.n.Machines {
		wantShell(t, m, 0, "^active\nbackup\n$",
			"systemctl is-active stewardd; cat /etc/steward/credentials/s3-access-key-id")
		m.Script(t, "cd /etc/kubernetes/pki; ls ca.key front-proxy-ca.key etcd/ca.key")
	}
	s.m1.WriteFile(t, "/root/identity.txt", s.identity.String(), 0o600, "")
	lab.Eventually(t, 2*time.Minute, "stewardd has recorded a change", func() error {
		return s.m1.Run(t.Context(), "env", "AWS_ACCESS_KEY_ID=restore", "AWS_SECRET_ACCESS_KEY=restorerestore",
			"steward", "keys", "get", "/registry/configmaps/shop/later", siteIdentity).Err()
	})
	if !lab.Soaking() {
		return
	}
	wantShell(t, s.m1, 0, "SUCCESS", "kubeadm upgrade apply --config "+machines.KubeadmUpgrade)
	for _, m := range s.n.Machines[1:] {
		wantShell(t, m, 0, "", "kubeadm upgrade node phase kubelet-config")
	}
}
