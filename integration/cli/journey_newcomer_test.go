package cli

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/provider"
)

// TestJourneyGrowFromLocalhost grows Debian's default etcd to three. The package has started one on the new
// machines too, with the same IDs. The last is added by a name that its /etc/hosts maps to loopback.
func TestJourneyGrowFromLocalhost(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: 3})}
	for _, m := range f.n.Machines {
		m.InstallDebianEtcd(t)
		m.InstallSteward(t)
	}
	m1, m2, m3 := f.n.Machines[0], f.n.Machines[1], f.n.Machines[2]
	m3.WriteFile(t, "/etc/hosts", "127.0.0.1 localhost\n127.0.1.1 m3\n", 0o644, "")
	m1.Must(t, "etcdctl", "put", "key", "kept")
	m3.Must(t, "etcdctl", "put", "key", "stray")

	j := f.journey(4)
	screen := j.types(m1, "steward health -o wide")
	follow := func(m *machines.Machine, words, address string) {
		screen = j.types(m, strings.NewReplacer("ADDRESS", address, "NAME", m.Name).Replace(j.reads(screen, words)))
		if asked := strings.Contains(screen, strayQuestion); asked != (m == m3) {
			t.Errorf("%s has asked about its own etcd: %v", m.Name, asked)
		}
	}
	follow(m1, "steward member update", m1.IP)
	follow(m2, "steward member add", m2.IP)
	follow(m3, "steward member add", m3.Name)
	for _, m := range f.n.Machines {
		wantShell(t, m, 0, "^kept\n$", "etcdctl get --print-value-only key")
		wantShell(t, m, 0, "^3\n$", "etcdctl member list | grep -c 'started.*false$'")
	}
	m3.Script(t, "grep -rq stray "+machines.DebianDataDir+".bak-*")
}

const (
	strayQuestion = "Stop it, and rename its data"
	backupKeys    = "AWS_ACCESS_KEY_ID=backup AWS_SECRET_ACCESS_KEY=backupbackup "
)

// operatorKeys can read a kit and write a plan's state. No single role does both.
func (f *fleet) operatorKeys() string {
	return "AWS_ACCESS_KEY_ID=" + f.s3.Access + " AWS_SECRET_ACCESS_KEY=" + f.s3.Secret + " "
}

// TestJourneyEmptyTLSMember replaces a dead member by a machine with only Debian's package, steward and the
// recovery card. Its certificates come through the plan, or else from its kit.
func TestJourneyEmptyTLSMember(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	for _, way := range []string{"plan", "kit"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			f := newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{Flavour: machines.Debian})
			m1, m3 := f.n.Machines[0], f.n.Machines[2]
			card, code := f.setUpAll()
			keys, answers := f.operatorKeys(), []string{
				"Age secret key", f.identity.String(), "Restore it to this machine", "y",
			}
			if way == "plan" {
				placeCAKey(f, f.c.Members[0])
				keys, answers = backupKeys, []string{"Age secret key", ""} // without the identity, the kit is no use
			}
			m3.Wipe(t)
			m3.InstallDebianEtcd(t)
			m3.InstallSteward(t)
			wantShell(t, m3, 0, "^$", card)

			j := f.journey(4)
			screen := j.replaces(m1, m3, keys, append(answers, "[y/N]", "y")...)
			j.converses(m3, j.reads(screen, "env -u"), append(daemonKeys, "Join code", code, "[y/N]", "y")...)
			f.want(f.c.Client(t), "m1", "m2", "m3")
			wantShell(t, m3, 0, "^active\netcd\n$", "systemctl is-active stewardd; stat -c %U "+f.c.Members[2].Files.Peer.Key)
			wantShell(t, m3, 0, "", "steward backup create")
		})
	}
}

// TestJourneyKubeadmMasterLost brings back one of three masters from its kit, with its control plane.
func TestJourneyKubeadmMasterLost(t *testing.T) {
	lab.Soak(t)
	s := newKubeadmSite(t, 3)
	m2, m3 := s.n.Machines[1], s.n.Machines[2]
	m3.Wipe(t)
	m3.InstallKubeadm(t)
	m3.InstallSteward(t)
	j := s.journey(4)
	j.types(m3, s.card)
	j.replaces(m2, m3, s.operatorKeys(),
		"Age secret key", s.identity.String(), "Restore it to this machine", "y", "[y/N]", "y")
	s.awaitShop(m3)
}

// TestJourneyKubeadmMasterStartsEmpty loses the data of the first master, whose manifest founds a cluster.
func TestJourneyKubeadmMasterStartsEmpty(t *testing.T) {
	lab.Soak(t)
	s := newKubeadmSite(t, 3)
	m1, m2 := s.m1, s.n.Machines[1]
	m1.PowerCut(t)
	if err := os.RemoveAll(m1.Root + "/var/lib/etcd"); err != nil {
		t.Fatal(err)
	}
	// Another cluster ID, as after a restore. With the same one, the leader may simply fill the member again.
	const manifest = "/etc/kubernetes/manifests/etcd.yaml"
	text, err := os.ReadFile(m1.Root + manifest)
	if err == nil {
		other := strings.Replace(string(text), "    - etcd\n", "    - etcd\n    - --initial-cluster-token=other\n", 1)
		err = os.WriteFile(m1.Root+manifest, []byte(other), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	m1.Boot(t)
	lab.Eventually(t, 3*time.Minute, "etcd has started empty", func() error {
		return m1.Run(t.Context(), "test", "-d", "/var/lib/etcd/member/wal").Err()
	})
	j := s.journey(4)
	screen := j.replaces(m2, m1, "", "[y/N]", "y", strayQuestion, "y")
	j.types(m1, j.reads(screen, "pkill")+" || test $? = 1") // it may have exited without its etcd
	s.awaitShop(m1)
}

// awaitShop outlasts the kubelet's longest pause between two starts of an API server.
func (s *kubeadmSite) awaitShop(m *machines.Machine) {
	lab.Eventually(s.t, 7*time.Minute, "the API server of "+m.Name+" has the cluster", func() error {
		at := adminKubectl + "-s https://" + m.IP + ":6443 "
		return m.Run(s.t.Context(), "sh", "-ec", at+"get --raw /readyz; "+at+"get deployment web").Err()
	})
}

// converses is converse as a command of the journey.
func (j *journey) converses(m *machines.Machine, command string, promptsAndAnswers ...string) string {
	j.f.t.Helper()
	j.typed = append(j.typed, m.Name+"# "+command)
	return converse(j.f.t, m, command, promptsAndAnswers...)
}

// replaces follows `steward health` on a master, and returns the screen of the new machine.
func (j *journey) replaces(master, empty *machines.Machine, keys string, promptsAndAnswers ...string) string {
	t := j.f.t
	t.Helper()
	lab.Eventually(t, 3*time.Minute, "the cluster has settled after the loss", func() error {
		if r := master.Run(t.Context(), "steward", "health", "-o", "wide"); !strings.Contains(r.Stdout, "member replace") {
			return errors.New(r.Stdout + r.Stderr)
		}
		return nil
	})
	op := j.begins(master, j.reads(j.types(master, "steward health -o wide"), "steward member replace"))
	op.answers(`\[y/N\]`, "y")
	code := op.awaits("asks for this code: ([0-9A-Z-]{29})")[1]
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(op.seen())
		}
	})
	screen := j.converses(empty, keys+j.reads(op.seen(), "steward member join"),
		append([]string{"Code of plan", code}, promptsAndAnswers...)...)
	op.ends()
	return screen
}

// setUpAll runs `steward setup` on all machines, and returns the recovery card and the join code.
func (f *fleet) setUpAll() (card, code string) {
	t := f.t
	f.s3 = lab.StartS3(t, lab.S3Options{Host: f.n.HostIP, Accounts: true})
	GiveRoles(t, f.s3, "lab")
	ca, err := os.ReadFile(f.s3.CA.File)
	if err == nil {
		f.identity, err = age.GenerateX25519Identity()
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range f.n.Machines {
		m.WriteFile(t, "/root/ca.pem", string(ca), 0o600, "")
	}
	endpoint := f.s3.Endpoint + " --s3-ca-file /root/ca.pem"
	if f.noLock {
		f.front = provider.Start(t, f.s3, provider.GCS())
		endpoint = f.front.Endpoint
	}
	screen := converse(t, f.n.Machines[0],
		"steward setup --store "+f.s3.URL()+" --s3-endpoint "+endpoint,
		append(daemonKeys, "Public keys", f.identity.Recipient().String(), "[y/N]", "y")...)
	join := printedJoinCode.FindStringSubmatch(screen)
	for _, m := range f.n.Machines[1:] {
		converse(t, m, join[1], append(daemonKeys, "Join code", join[2], "[y/N]", "y")...)
	}
	return wantShell(t, f.n.Machines[0], 0, "", "steward setup --card"), join[2]
}

// TestMachinesPodGetsCertificates adds a static pod on a machine that has only a kubelet.
func TestMachinesPodGetsCertificates(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 2, 1, machines.EtcdOptions{Flavour: machines.StaticPod})
	placeCAKey(f, f.c.Members[0])
	mem := machines.PrepareEtcd(t, f.c, f.n.Machines[1])
	mem.Must(t, "rm", "-r", "/etc/kubernetes/pki")
	f.bring(f.n.Machines[0], mem, "member", "add", mem.MemberName, mem.PeerURL)
	f.want(f.c.Client(t), "m1", "m2")
	f.run(0, mem.Machine, "member", "list")
}
