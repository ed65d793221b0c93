package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// kubeadmMasters are three real masters of kubeadm, which are restored again and again.
type kubeadmMasters struct {
	b   *bench
	all []*machines.Machine
}

// outageTimes has one value for each round of one program, in seconds.
type outageTimes struct{ away, reconciled, rejoin []float64 }

// outages takes Kubernetes back to an earlier time while clients write: with steward, with its previous
// release, and with the procedure of Kubernetes' documentation. Then a member rejoins.
func (b *bench) outages() {
	n := machines.Start(b, machines.Options{Count: 3})
	n.Kubeadm(b)
	k := &kubeadmMasters{b: b, all: n.Machines}
	identity, err := os.ReadFile(b.equip(n, k.all...).identity)
	if err != nil {
		b.Fatalf("%v", err)
	}
	k.all[0].WriteFile(b, "/root/identity", string(identity), 0o600, "")
	for _, m := range k.all {
		m.AllowSSH(b, k.all[0])
		m.WriteFile(b, "/etc/sudoers.d/bench", machines.Admin+" ALL=(ALL) NOPASSWD: ALL\n", 0o440, "")
	}
	b.startDaemons(k.all...)
	var ours, previous outageTimes
	var script []float64
	b.inTurn(func() { k.goBack("bin", &ours) }, func() { k.goBack(previousPrograms, &previous) },
		func() { script = append(script, k.script()) })
	time.Sleep(time.Minute) // steward does not trust a younger leader's word that a member is dead
	b.inTurn(func() { k.rejoin("bin", &ours) }, func() { k.rejoin(previousPrograms, &previous) })

	b.waited("the API is away", ours.away)
	b.ratio("the same against the procedure of Kubernetes' documentation", 0.5,
		"steward", ours.away, "script", script)
	b.waited("from the command until Kubernetes has reconciled", ours.reconciled)
	b.waited("a wiped master rejoins, with all checks", ours.rejoin)
	b.ratio("outage against the previous release", 0.4, "now", ours.away, "previous", previous.away)
	b.ratio("reconciliation against the previous release", 0.5,
		"now", ours.reconciled, "previous", previous.reconciled)
	b.ratio("rejoin against the previous release", 0.65, "now", ours.rejoin, "previous", previous.rejoin)
}

// install replaces the programs of all masters by those of a directory, and waits for a quiet cluster.
func (k *kubeadmMasters) install(programs string) {
	for _, m := range k.all {
		m.Systemctl(k.b, "stop", "stewardd")
		for _, name := range []string{"steward", "stewardd"} {
			k.b.took(exec.Command("install", lab.Path(programs+"/"+name), m.Root+"/usr/local/bin/"))
		}
		m.Systemctl(k.b, "start", "stewardd")
	}
	k.awaitPods()
}

func (k *kubeadmMasters) awaitPods() {
	lab.Eventually(k.b, 5*time.Minute, "the control plane is ready", func() error {
		return k.all[0].Run(k.b.Context(), "kubectl", "--kubeconfig", "/etc/kubernetes/admin.conf", "wait",
			"-n", "kube-system", "pod", "-l", "tier=control-plane", "--for", "condition=Ready").Err()
	})
}

// awaitRecorded returns the present time, once the store has it.
func (k *kubeadmMasters) awaitRecorded() string {
	now := time.Now().UTC().Format(time.RFC3339)
	lab.Eventually(k.b, 5*time.Minute, "the store has the present", func() error {
		time.Sleep(2 * time.Second)
		return k.all[0].Run(k.b.Context(), "sh", "-c", fmt.Sprintf(
			`through=$(steward health -o json | sed -n 's/.*"recorded_through": "\(.*\)".*/\1/p')
			test "$(date +%%s -d "${through:-@0}")" -gt "$(date +%%s -d %s)"`, now)).Err()
	})
	return now
}

func (k *kubeadmMasters) goBack(programs string, t *outageTimes) {
	k.install(programs)
	writer := machines.WriteThroughAPI(k.b, k.all...)
	command := "steward recover --ssh m1,m2,m3 --identity /root/identity --to-time " + k.awaitRecorded()
	t.reconciled = append(t.reconciled, k.b.recovers(k.all[0], command, "Kubernetes has reconciled"))
	t.away = append(t.away, writer.Finish(k.b).Seconds())
}

// rejoin wipes a follower, so that the leader stays.
func (k *kubeadmMasters) rejoin(programs string, t *outageTimes) {
	k.install(programs)
	k.awaitRecorded()
	lost := k.all[2]
	status, err := k.etcdctl(lost, "endpoint", "status").Output()
	if err != nil {
		k.b.Fatalf("etcdctl endpoint status: %v", err)
	}
	if strings.Contains(string(status), ", true, false, ") { // is leader, is learner
		lost = k.all[1]
	}
	lost.Script(k.b, "pkill -STOP -x etcd; rm -r /var/lib/etcd/member; pkill -KILL -x etcd; sleep 5")
	t.rejoin = append(t.rejoin, k.b.recovers(lost, "steward recover", whole))
}

func (k *kubeadmMasters) etcdctl(m *machines.Machine, args ...string) *exec.Cmd {
	pki := m.Root + "/etc/kubernetes/pki/etcd/"
	return exec.Command(lab.Tool(k.b, "etcdctl"), append([]string{
		"--endpoints", "https://" + m.IP + ":2379", "--cacert", pki + "ca.crt",
		"--cert", pki + "healthcheck-client.crt", "--key", pki + "healthcheck-client.key",
	}, args...)...)
}

// script returns how long the API is away. The directories are ready before, and no stewardd runs.
func (k *kubeadmMasters) script() float64 {
	k.install("bin")
	k.onAll("systemctl stop stewardd")
	snapshot := filepath.Join(k.b.TempDir(), "etcd.db")
	k.b.took(k.etcdctl(k.all[0], "snapshot", "save", snapshot))
	var peers []string
	for _, m := range k.all {
		peers = append(peers, m.Name+"=https://"+m.IP+":2380")
	}
	token := fmt.Sprint("script-", time.Now().Unix())
	for _, m := range k.all {
		k.b.took(exec.Command(lab.Tool(k.b, "etcdutl"), "snapshot", "restore", snapshot,
			"--data-dir", m.Root+"/var/lib/etcd.new", "--name", m.Name, "--initial-cluster-token", token,
			"--initial-cluster", strings.Join(peers, ","), "--initial-advertise-peer-urls", "https://"+m.IP+":2380",
			"--bump-revision", "1000000000", "--mark-compacted"))
	}
	writer := machines.WriteThroughAPI(k.b, k.all...)
	k.onAll(`mkdir -p /root/stopped; mv /etc/kubernetes/manifests/*.yaml /root/stopped
		while pgrep '^(etcd|kube-(apiserver|controller|scheduler))'; do sleep 0.1; done`)
	k.onAll(`mv /var/lib/etcd /var/lib/etcd.old; mv /var/lib/etcd.new /var/lib/etcd
		mv /root/stopped/*.yaml /etc/kubernetes/manifests; systemctl restart kubelet`)
	away := writer.Finish(k.b).Seconds()
	k.awaitPods()
	k.all[0].Must(k.b, "steward", "backup", "create", "--adopt", "--yes")
	k.onAll("rm -r /var/lib/etcd.old; systemctl start stewardd")
	return away
}

// onAll runs a script on all masters at once.
func (k *kubeadmMasters) onAll(script string) {
	var all errgroup.Group
	for _, m := range k.all {
		all.Go(func() error { return m.Run(k.b.Context(), "sh", "-ec", script).Err() })
	}
	if err := all.Wait(); err != nil {
		k.b.Fatalf("%v", err)
	}
}
