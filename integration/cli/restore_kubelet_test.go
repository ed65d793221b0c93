package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

var restoreAlone = []string{"restore", "run", "--single", "--identity", "/root/identity.txt", "--yes"}

// newKubeletFleet returns one master whose real kubelet reaches no API server. Its backup has a key that was
// deleted since.
func newKubeletFleet(t *testing.T) (*fleet, *machines.Member) {
	t.Helper()
	f := newFleet(t, 1, 1, machines.EtcdOptions{
		Flavour: machines.StaticPod, Kubelet: machines.Kubelet{Real: true, Unsynced: true},
	})
	m, cli := f.c.Members[0], f.c.Client(t)
	m.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	if _, err := cli.Put(t.Context(), "kept", "good"); err != nil {
		t.Fatal(err)
	}
	f.run(0, m.Machine, "backup", "create")
	if _, err := cli.Delete(t.Context(), "kept"); err != nil {
		t.Fatal(err)
	}
	_ = cli.Close()
	return f, m
}

// TestRealKubelet restores static pods after a reboot without an API server. A copy of etcd's manifest and a
// cron job are refused first. Then etcd runs in two sandboxes, and the kubelet neither stops nor replaces it.
func TestRealKubelet(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f, m := newKubeletFleet(t)
	wantDistributionsRefused(f, m.Machine)
	m.PowerCut(t)
	original := m.ReadFile(t, m.Files.Manifest)
	otherPorts := strings.NewReplacer("2379", "3379", "2380", "3380", "2381", "3381")
	for file, text := range map[string]string{
		m.Files.Manifest + ".bak":                 otherPorts.Replace(original),
		"/etc/kubernetes/manifests/kube-vip.yaml": machines.IdlePod("kube-vip", "vip"),
		"/etc/cron.d/etcd": "* * * * * root cp /root/etcd.yaml /etc/kubernetes/manifests\n" +
			"* * * * * root systemctl start etcd\n",
	} {
		m.WriteFile(t, file, text, 0o600, "")
	}
	m.Boot(t)
	f.c.RunAPIServer(t, m) // it finds no etcd, and exits again and again
	awaitProcesses(t, m.Machine, "^kube-apiserver ", 1)
	awaitProcesses(t, m.Machine, "^etcd .*:3379", 1)
	vip := awaitProcesses(t, m.Machine, "^pause vip", 1)
	drill := f.run(0, m.Machine, "drill", "--no-api", "--identity", "/root/identity.txt")
	findAdvice(t, drill, `warning: the backup is sound, but a restore would refuse`)
	for _, advice := range []string{`mv \S+\.bak /root/`, `sed .* /etc/cron.d/etcd`} {
		m.Script(t, findAdvice(t, f.run(4, m.Machine, restoreAlone...), advice))
	}
	m.Systemctl(t, "restart", "kubelet")
	awaitProcesses(t, m.Machine, "^etcd ", 2)

	r := f.run(0, m.Machine, restoreAlone...)
	findAdvice(t, r, "warning: m1: line 2 of /etc/cron.d/etcd can start etcd")
	if strings.Count(r.Stderr, "static pods stay stopped") != 1 || strings.Contains(r.Stderr, "has not started etcd") {
		t.Errorf("want one watch of the pods, and a kubelet that then starts etcd at once; got %q",
			regexp.MustCompile(`.*(stay stopped|has not started).*`).FindAllString(r.Stderr, -1))
	}
	f.c.WaitAPIServer(t, m)
	awaitProcesses(t, m.Machine, "^etcd ", 1)
	if got, err := f.c.Client(t).Get(t.Context(), "kept"); err != nil || got.Count != 1 {
		t.Errorf("the deleted key: got %v, %v", got, err)
	}
	if now := awaitProcesses(t, m.Machine, "^pause vip", 1); now != vip {
		t.Errorf("kube-vip was process %s, and is %s", vip, now)
	}
	// A data directory that the kubelet made would have mode 755.
	got := m.Script(t, "stat -c %a /var/lib/etcd; cd /etc/kubernetes; ls manifests; cat steward-kept/*")
	if want := "700\netcd.yaml\nkube-apiserver.yaml\nkube-vip.yaml\n" + original; got != want {
		t.Errorf("the files are\n%s\nwant\n%s", got, want)
	}
}

// TestRealKubeletRollback: the old etcd runs again, although the kubelet has started the restored one.
func TestRealKubeletRollback(t *testing.T) {
	t.Parallel()
	lab.Soak(t)
	f, m := newKubeletFleet(t)
	m.Script(t, strings.Join(stewardArgs(restoreAlone...), " ")+` 2>&1 | while read -r line; do
		case $line in verify-m1:*) pkill -9 -x steward;; esac; done`)
	f.c.WaitHealthy(t)
	f.run(0, m.Machine, "restore", "rollback", "--yes")
	f.c.WaitHealthy(t)
	if got, err := f.c.Client(t).Get(t.Context(), "kept"); err != nil || got.Count != 0 {
		t.Errorf("the deleted key: got %v, %v", got, err)
	}
}

// wantDistributionsRefused disguises a machine as each distribution, and types the export that is advised.
func wantDistributionsRefused(f *fleet, m *machines.Machine) {
	f.t.Helper()
	for mark, native := range map[string]string{
		"/var/lib/rancher/k3s/server/db/etcd":    "k3s server .*-restore-path=/root/snapshot.db",
		"/var/lib/rancher/rke2/server/db/etcd":   "rke2 server .*-restore-path=/root/snapshot.db",
		"/system/state/config.yaml":              "talosctl bootstrap --recover-from=snapshot.db",
		"/usr/local/bin/cluster-restore.sh":      "then: /usr/local/bin/cluster-restore.sh",
		"/etc/kubernetes/manifests/etcd-manager": "etcd.backup.gz.* etcd-manager-ctl",
	} {
		m.Mkdir(f.t, mark, 0o700, "")
		r := f.run(4, m, "restore", "plan", "--to-revision", "2")
		findAdvice(f.t, r, native)
		export := strings.Fields(findAdvice(f.t, r, `backup export --to-revision 2 --to \S+ --identity`))
		f.run(0, m, append(export, "/root/identity.txt")...)
		m.Must(f.t, "rm", "-d", mark, export[len(export)-2])
	}
}

// findAdvice returns the part of a command's output that matches, wherever its lines were wrapped.
func findAdvice(t *testing.T, r machines.Result, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindString(strings.Join(strings.Fields(r.Stdout+r.Stderr), " "))
	if found == "" {
		t.Fatalf("the output lacks %q", pattern)
	}
	return found
}

// awaitProcesses waits until a number of command lines match, and returns their process IDs.
func awaitProcesses(t *testing.T, m *machines.Machine, pattern string, want int) (pids string) {
	t.Helper()
	lab.Eventually(t, 2*time.Minute, fmt.Sprintf("%q matches %d times", pattern, want), func() error {
		if pids = m.Run(t.Context(), "pgrep", "-f", pattern).Stdout; len(strings.Fields(pids)) != want {
			return fmt.Errorf("it matches %q", pids)
		}
		return nil
	})
	return pids
}
