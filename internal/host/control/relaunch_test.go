package control_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
)

// relaunchHere runs on a machine. It restarts etcd with a log level, and checks the new process.
func relaunchHere(t *testing.T, level string) {
	m := host.Detect("/")
	c, e, began := control.New(m), the(t, m), time.Now()
	if err := c.Relaunch(t.Context(), e, t.Logf, func() error {
		return control.ConfigureTLS(m, e, map[string]string{"log-level": level}, "t")
	}); err != nil {
		t.Fatal(err)
	}
	pid, _ := c.Running(t.Context(), e)
	if at, err := m.StartedAt(pid); at.Before(began.Add(-20*time.Millisecond)) || at.After(time.Now()) {
		t.Fatalf("process %d started at %v, the restart at %v: %v", pid, at, began, err)
	}
	t.Logf("pid=%d after %v", pid, time.Since(began))
}

// TestRelaunch restarts an etcd that is unchanged, changed, crash-looping, and below a kubelet that stops no
// pods.
func TestRelaunch(t *testing.T) {
	lab.System(t)
	if level, ok := os.LookupEnv("STEWARD_RELAUNCH"); ok {
		relaunchHere(t, level)
		return
	}
	t.Parallel()
	all := map[string]machines.EtcdOptions{"unit": {}, "pod": {Flavour: machines.StaticPod}}
	if lab.Soaking() {
		all["real"] = machines.EtcdOptions{Flavour: machines.StaticPod, Kubelet: machines.Kubelet{Real: true}}
	}
	for name, o := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			relaunchOn(t, machines.Etcd(t, machines.Start(t, machines.Options{}), o))
		})
	}
}

func relaunchOn(t *testing.T, c *machines.Cluster) {
	m := c.Members[0]
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	m.Install(t, exe, "/usr/bin/hands")
	hands := func(level string) machines.Result {
		return m.Run(t.Context(), "env", "STEWARD_RELAUNCH="+level, "hands", "-test.v",
			"-test.run=^TestRelaunch$")
	}
	relaunch := func(level string) {
		t.Helper()
		r := hands(level)
		if t.Log(r.Stdout); r.Err() != nil {
			t.Fatal(r.Err())
		}
		c.WaitHealthy(t)
		pid := strings.TrimSpace(m.Must(t, "pgrep", "-x", "etcd"))
		if !strings.Contains(r.Stdout, "pid="+pid+" ") {
			t.Fatalf("etcd restarted again, as process %s", pid)
		}
	}
	before := m.ReadFile(t, m.Files.Config)
	relaunch("")
	relaunch("")
	if now := m.ReadFile(t, m.Files.Config); now != before {
		t.Errorf("two restarts left\n%s", now)
	}
	relaunch("warn")

	m.Script(t, "sed s/=warn/=wrong/ "+m.Files.Config+" >/etc/wrong; mv /etc/wrong "+m.Files.Config+
		"; pkill -x etcd || true")
	lab.Eventually(t, time.Minute, "etcd crashes", func() error {
		if m.Run(t.Context(), "pgrep", "-x", "etcd").Code == 0 {
			return errors.New("etcd runs")
		}
		return nil
	})
	relaunch("info")
	if m.Files.Manifest == "" {
		return
	}
	m.Systemctl(t, "stop", "kubelet")
	if r := hands("warn"); !strings.Contains(r.Stdout, "the kubelet is not running") {
		t.Errorf("without a kubelet: %+v", r)
	}
	m.Script(t, "pkill -x etcd; while pgrep -x etcd; do sleep 0.1; done")
	machines.Kubelet{Real: c.Opts.Kubelet.Real, Unsynced: true}.Restart(t, m.Machine)
	c.WaitHealthy(t)
	relaunch("warn")
	if lab.Soaking() {
		relaunch("warn")
		relaunch("warn")
	}
}
