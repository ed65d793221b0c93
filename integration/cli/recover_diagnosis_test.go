package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// firstCause matches where health, recover and doctor name their first entry.
var firstCause = regexp.MustCompile(`(?m)^(?:WARNING|CRITICAL|Cause:|[a-z-]+:) .*(?:\n .*)*`)

// wantDiagnosis wants all three commands to lead with one cause. codes are their exit codes.
func wantDiagnosis(t *testing.T, m *machines.Machine, cause string, codes [3]int) {
	t.Helper()
	for i, command := range []string{"health", "doctor", "recover --yes"} {
		screen := wantShell(t, m, codes[i], "", "steward "+command)
		first := strings.Join(strings.Fields(firstCause.FindString(screen)), " ")
		if !strings.Contains(first, cause) || strings.Contains(screen, "One command") {
			t.Errorf("%s does not lead with %q:\n%s", command, cause, screen)
		}
	}
}

// TestOneDiagnosis restarts the only member twice, which is no fault, kills it twice, and uses up its
// connections.
func TestOneDiagnosis(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newBareDesk(t, 1, machines.EtcdOptions{})
	m := d.c.Members[0]
	d.keepWriting(m)
	m.Script(t, `mkdir -p /etc/systemd/system/etcd.service.d
		printf '[Service]\nRestart=always\nRestartSec=1\nLimitNOFILE=256\n' >/etc/systemd/system/etcd.service.d/restart.conf
		systemctl daemon-reload; systemctl restart etcd; systemctl restart etcd`)
	kill := func() {
		before := d.latestStart(m)
		m.Systemctl(t, "kill", "-s", "KILL", "etcd")
		m.Script(t, "while [ $(systemctl show -P InvocationID etcd) = "+before+" ]; do sleep 0.2; done")
		d.c.WaitHealthy(t)
	}
	kill()
	wantShell(t, m.Machine, 0, "is whole", "steward health && steward recover")
	kill()
	wantDiagnosis(t, m.Machine, "etcd has ended at least twice", [3]int{3, 3, 0})

	// etcd closes a silent connection after a while, so these must outlast the three commands in its queue.
	m.Script(t, `systemctl restart etcd; systemd-run -q bash -c \
		'for n in {1..900}; do exec {f}<>/dev/tcp/`+m.IP+`/2379; done; touch /root/full; sleep 999'
		until [ -e /root/full ]; do sleep 0.2; done`)
	wantDiagnosis(t, m.Machine, "etcd accepts no more clients", [3]int{3, 3, 4})
}

// TestRecoverHalfForced follows etcd's procedure for force-new-cluster up to the addition of the second
// member.
func TestRecoverHalfForced(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newBareDesk(t, 2, machines.EtcdOptions{})
	first, second := d.c.Members[0], d.c.Members[1]
	restart := func(settings map[string]string) {
		d.c.Stop(t, first)
		d.c.Opts.Settings = settings
		d.c.Configure(t, first, d.c.InitialCluster(), "existing")
		d.c.Start(t, first)
	}
	d.c.Stop(t, second)
	restart(map[string]string{"force-new-cluster": "true"})
	d.c.WaitHealthy(t, first)
	d.write(first)
	forge.Must(d.c.Client(t, first.Endpoint).MemberAdd(t.Context(), []string{second.PeerURL}))
	restart(nil)
	lab.Eventually(t, time.Minute, "the first master names the second", func() error {
		return first.Run(t.Context(), "sh", "-c",
			fmt.Sprintf(`steward recover --yes | xargs -d '\n' | grep 'if %s is a master'`, second.IP)).Err()
	})
	// The first member tells no revision, so the old disk may have more.
	const keep = "steward recover --use etcd1"
	wantShell(t, second.Machine, 4, "(?s)may have writes.*"+keep, "steward recover --yes 2>&1")
	d.wantAll(d.recovers(second.Machine, keep), "was added to the cluster", "renamed")
	d.recovers(first.Machine, "steward recover")
	d.wantWhole(d.c.Members...)
}

// TestRecoverKubeadmControlPlane breaks what a real kubelet runs, while the data stays sound.
func TestRecoverKubeadmControlPlane(t *testing.T) {
	lab.Soak(t)
	n := machines.Start(t, machines.Options{})
	n.Kubeadm(t)
	m := n.Machines[0]
	m.InstallSteward(t)
	m.Script(t, "cp -r /etc/kubernetes/manifests /root/kept")
	edit := func(program, script string) {
		m.Script(t, fmt.Sprintf("cd /root; sed '%s' kept/%s.yaml >edited; mv edited /etc/kubernetes/manifests/%[2]s.yaml",
			script, program))
	}
	awaitLog := func(program, text string) {
		m.Script(t, fmt.Sprintf("until grep -rqs '%s' /var/log/pods/*%s*; do sleep 0.5; done", text, program))
	}
	const whole = "steward recover --yes 2>&1"
	wantShell(t, m, 0, "The cluster is whole", whole)

	edit("kube-apiserver", `s|^    - kube-apiserver$|&\n    - --audit-policy-file=/audit.yaml|`)
	awaitLog("kube-apiserver", "audit.yaml")
	for _, command := range []string{whole, "steward recover --dry-run"} {
		wantShell(t, m, 3, "(?s)must not be restored.*kube-apiserver keeps crashing.*/audit.yaml", command)
	}
	wantShell(t, m, 3, "kube-apiserver keeps crashing", "steward health")
	wantShell(t, m, 3, "(?m)^control-plane: kube-apiserver keeps crashing", "steward doctor")
	edit("kube-apiserver", `s|kube-apiserver:v|&0.|`)
	m.Script(t, "until journalctl -u kubelet | grep -q ImagePullBackOff; do sleep 0.5; done")
	wantShell(t, m, 3, "(?s)the kubelet does not start kube-apiserver.*Image", whole)
	edit("kube-apiserver", "")
	wantShell(t, m, 0, "The cluster is whole", whole)
	wantShell(t, m, 0, "^ok$", adminKubectl+"get --raw /readyz")

	edit("etcd", `s|^    resources:$|&\n      limits: {memory: 12Mi}|; s|memory: 100Mi|memory: 10Mi|`)
	// etcd can answer between its start and the next kill, but not during the kubelet's pause.
	m.Script(t, "until journalctl -u kubelet | grep -Eq 'back-off (40s|.m).*=etcd '; do sleep 0.5; done")
	wantDiagnosis(t, m, "out of memory", [3]int{1, 3, 4})
	edit("etcd", "")
	wantShell(t, m, 0, "The cluster is whole", whole)
}
