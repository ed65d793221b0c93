package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/fail"
)

// TestDoctorReadsTheJournal checks that `steward doctor`, run by root, finds in systemd's journal that etcd
// cannot read its data, despite the unit's own crash loop, and reports it as resolved once etcd serves again.
func TestDoctorReadsTheJournal(t *testing.T) {
	lab.System(t)
	t.Parallel()
	if testing.Short() {
		t.Skip("boots a machine")
	}
	net := machines.Start(t, machines.Options{})
	etcd := machines.Etcd(t, net, machines.EtcdOptions{Settings: map[string]string{"log-level": "info"}})
	m := etcd.Members[0]
	m.Install(t, machines.Program(t, "cmd/steward"), "/usr/local/bin/steward")
	owner := strings.TrimSpace(m.Must(t, "stat", "-c", "%u:%g", m.DataDir))
	m.Script(t, "systemctl stop etcd; chown -R 0:0 "+m.DataDir+"; systemctl start --no-block etcd")
	lab.Eventually(t, 30*time.Second, "the doctor reports it", func() error {
		r := m.Run(t.Context(), "steward", "doctor")
		if r.Code != int(fail.Wanting) || !strings.HasPrefix(r.Stdout, "data-dir-access: ") ||
			!strings.Contains(r.Stdout, "(fatal)") {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	m.Script(t, "systemctl stop etcd; chown -R "+owner+" "+m.DataDir+
		"; systemctl reset-failed etcd; systemctl start etcd")
	lab.Eventually(t, 30*time.Second, "the doctor reports it as resolved", func() error {
		r := m.Run(t.Context(), "steward", "doctor")
		if !strings.Contains(r.Stdout,
			"data-dir-access: permission denied: etcd cannot read or write its files "+
				"(fatal, resolved since: etcd continued)") {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	if r := m.Run(t.Context(), "steward", "doctor", "-u", "nosuch"); r.Code != int(fail.Failed) ||
		!strings.Contains(r.Stderr, "the journal has no entries of unit nosuch") {
		t.Errorf("%+v", r)
	}
}

// TestStoppedKubelet: etcd's last log is clean, and only the kubelet's journal has the cause.
func TestStoppedKubelet(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 1, 1, machines.EtcdOptions{Flavour: machines.StaticPod})
	m := f.n.Machines[0]
	// This is the message of kubelet 1.34.
	m.WriteFile(t, "/root/kubelet", `echo 'E1230 03:00:00.000000 1 run.go:72] "command failed" `+
		`err="failed to run Kubelet: running with swap on is not supported"'; exit 1`, 0o600, "")
	m.WriteFile(t, "/etc/systemd/system/kubelet.service.d/swap.conf",
		"[Service]\nRestart=no\nExecStart=\nExecStart=/bin/sh /root/kubelet\n", 0o644, "")
	m.Reboot(t)
	lab.Eventually(t, time.Minute, "the kubelet has failed", func() error {
		return m.Run(t.Context(), "sh", "-c", "journalctl -u kubelet | grep -q 'swap on'").Err()
	})
	const cause = "(?s)the kubelet is not running.*swap on.*systemctl enable --now kubelet"
	wantShell(t, m, 3, cause, "steward doctor")
	wantShell(t, m, 1, cause, "steward health")

	m.Script(t, "rm /etc/systemd/system/kubelet.service.d/swap.conf; systemctl daemon-reload; systemctl reset-failed")
	wantShell(t, m, 0, "", "steward doctor >/root/out || :; grep 'kubelet is not running' /root/out && ! grep swap /root/out")
	m.Script(t, "systemctl enable --now kubelet.service")
	f.c.WaitHealthy(t)
	wantShell(t, m, 0, "", "steward doctor >/root/out || :; ! grep not-running /root/out")
}
