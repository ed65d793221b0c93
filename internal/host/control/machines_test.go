package control_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
)

// seen is a machine as this package sees it from outside: its files through /proc, and systemd over its bus.
func seen(t *testing.T, m *machines.Machine) (*host.Machine, *control.Control) {
	t.Helper()
	found := host.Detect(fmt.Sprintf("/proc/%d/root", m.Leader()))
	return found, control.New(found)
}

func the(t *testing.T, m *host.Machine) *host.Workload {
	t.Helper()
	e, err := m.Etcd("")
	if err != nil {
		t.Fatalf("%v; problems: %v", err, m.Problems)
	}
	return e
}

// check compares the detected etcd with the member's setup.
func check(t *testing.T, e *host.Workload, mem *machines.Member, kind host.Kind) {
	t.Helper()
	dir, err := e.DataDir()
	wal, werr := e.WALDir()
	if err != nil || werr != nil || dir != mem.DataDir || wal != mem.WALDir || e.Member() != mem.MemberName ||
		e.Kind != kind {
		t.Errorf("got data %s (%v), WAL %s (%v), member %s, %s", dir, err, wal, werr, e.Member(), e.Kind)
	}
	if urls := strings.Join(e.URLs("listen-client-urls"), ","); !strings.Contains(urls, mem.Endpoint) {
		t.Errorf("it listens at %s, want %s", urls, mem.Endpoint)
	}
}

// TestUnits: under a real systemd an etcd is found, stopped, kept from starting over a reboot with every way
// of starting it tried, changed, released and started; for every way of setting it up.
func TestUnits(t *testing.T) {
	lab.System(t)
	for _, o := range []machines.EtcdOptions{
		{Flavour: machines.Kubespray},
		{Flavour: machines.DropIn, WALDir: "/srv/wal/etcd"},
		{Flavour: machines.YAML},
	} {
		t.Run(string(o.Flavour), func(t *testing.T) {
			t.Parallel()
			n := machines.Start(t, machines.Options{})
			cluster := machines.Etcd(t, n, o)
			mem := cluster.Members[0]
			m, c := seen(t, mem.Machine)
			e := the(t, m)
			check(t, e, mem, host.Unit)
			for _, cert := range m.Certificates(e) {
				if cert.Err != "" || cert.NotAfter.Before(time.Now()) {
					t.Errorf("certificate %+v", cert)
				}
			}
			ctx := t.Context()
			if pid, err := c.Running(ctx, e); err != nil || pid <= 0 {
				t.Fatalf("running: %d, %v", pid, err)
			}
			if pid, err := disk.Holder(m.Path(mem.DataDir)); err != nil ||
				!strings.Contains(command(pid), "etcd") {
				t.Errorf("the lock's holder: %d (%s), %v", pid, command(pid), err)
			}
			holdAndReboot(t, mem, c, e)

			m, c = seen(t, mem.Machine)
			e = the(t, m)
			changes := map[string]string{
				"quota-backend-bytes":   "1234567890",
				"initial-cluster-state": "existing", "log-level": "debug",
			}
			edits, err := control.Configure(m, e, changes, "plan-1")
			if err != nil || !e.Held {
				t.Fatalf("configure: %v; held %v", err, e.Held)
			}
			for range 2 {
				for _, err := range []error{
					c.Reload(ctx), c.Release(ctx, e),
					c.Start(ctx, e),
				} {
					if err != nil {
						t.Fatal(err)
					}
				}
			}
			cluster.WaitHealthy(t)
			if log := mem.Journal(t, "etcd"); !strings.Contains(log, "1234567890") {
				t.Error("etcd did not see the new quota")
			}
			if err := control.UndoEdits(m, "plan-1", edits); err != nil {
				t.Fatal(err)
			}
			for _, err := range []error{
				c.Reload(ctx), stopAndStart(ctx, c, e),
				c.Enable(ctx, e, false), c.Enable(ctx, e, false),
			} {
				if err != nil {
					t.Fatal(err)
				}
			}
			cluster.WaitHealthy(t)
			if got := mem.Property(t, "etcd", "UnitFileState"); got != "disabled" {
				t.Errorf("the unit is %s", got)
			}
			if err := c.Enable(ctx, e, true); err != nil ||
				mem.Property(t, "etcd", "UnitFileState") != "enabled" {
				t.Errorf("enable: %v", err)
			}
		})
	}
}

// holdAndReboot holds a unit and tries to start it in every way.
func holdAndReboot(t *testing.T, mem *machines.Member, c *control.Control, w *host.Workload) {
	t.Helper()
	say := func(format string, _ ...any) {
		if !strings.HasPrefix(format, "stopping") {
			t.Errorf("the fence of a unit waits: %s", format)
		}
	}
	for range 2 {
		if err := c.Fence(t.Context(), say, w, nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	if pid, err := c.Running(t.Context(), w); err != nil || pid != 0 {
		t.Errorf("held and running: %d, %v", pid, err)
	}
	if r := mem.Run(t.Context(), "systemctl", "start", "etcd"); r.Code == 0 {
		t.Error("systemctl starts it")
	}
	if err := c.Start(t.Context(), w); err == nil ||
		!strings.Contains(err.Error(), "keeps it from starting") {
		t.Errorf("start: got %v", err)
	}
	if got := mem.Property(t, "etcd", "UnitFileState"); got != "enabled" {
		t.Fatalf("the unit is %s: a reboot would prove nothing", got)
	}
	mem.Reboot(t)
	if got := mem.Property(t, "etcd", "ActiveState"); got != "inactive" {
		t.Errorf("after a reboot it is %s", got)
	}
	if status := mem.Run(t.Context(), "systemctl", "status", "etcd").Stdout; !strings.Contains(status,
		"zz-steward-hold.conf") {
		t.Errorf("the status does not say by what:\n%s", status)
	}
}

func command(pid int) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return err.Error()
	}
	return strings.ReplaceAll(string(text), "\x00", " ")
}

// TestOnTheMachine: on the machine itself everything goes over the system's bus, and without that over
// systemd's own socket.
func TestOnTheMachine(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{})
	cluster := machines.Etcd(t, n, machines.EtcdOptions{})
	m := n.Machines[0]
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	m.Install(t, exe, "/usr/bin/hands")
	for range 2 {
		before := m.Property(t, "etcd", "MainPID")
		if r := m.Run(t.Context(), "env", "STEWARD_HANDS=1", "/usr/bin/hands"); r.Code != 0 {
			t.Fatalf("%+v", r)
		}
		if now := m.Property(t, "etcd", "MainPID"); now == before || now == "0" {
			t.Errorf("etcd was process %s and is %s", before, now)
		}
		cluster.WaitHealthy(t)
		m.Script(t,
			"systemctl stop dbus.socket dbus.service; systemctl mask -q --runtime dbus.socket dbus.service")
		if m.Run(t.Context(), "test", "-S", "/run/dbus/system_bus_socket").Code == 0 {
			m.Script(t, "rm /run/dbus/system_bus_socket")
		}
	}
}

// TestMasked: a mask that somebody else put above a package's unit does not hide what is there, and Release
// takes it away.
func TestMasked(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{})
	m1 := n.Machines[0]
	const unit = "/usr/lib/systemd/system/etcd.service"
	m1.WriteFile(t, unit,
		"[Service]\nExecStart=/usr/local/bin/etcd "+
			"--data-dir=/var/lib/etcd\n[Install]\nWantedBy=multi-user.target\n", 0o644, "")
	m1.WriteFile(t, "/usr/local/bin/etcd", "#!/bin/sh\nexec sleep 1000\n", 0o755, "")
	m1.Script(t, "systemctl daemon-reload; systemctl mask -q etcd")
	if m, _ := seen(t, m1); len(m.Etcds) > 0 {
		t.Error("a script that runs no etcd was taken for one")
	}
	m1.Install(t, lab.Tool(t, "etcd-3.6"), "/usr/local/bin/etcd")
	m, c := seen(t, m1)
	e := the(t, m)
	if st, err := c.Services.State(t.Context(), "etcd.service"); err != nil || st.Load != "masked" ||
		!e.Held {
		t.Errorf("state %+v, %v; held %v", st, err, e.Held)
	}
	if err := c.Start(t.Context(), e); err == nil {
		t.Error("a masked unit was started")
	}
	if err := c.Stop(t.Context(), e); err != nil {
		t.Errorf("stop: %v", err)
	}
	for _, err := range []error{c.Release(t.Context(), e), c.Start(t.Context(), e)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if st, err := c.Services.State(t.Context(), "etcd.service"); err != nil || st.Active != "active" ||
		st.PID == 0 {
		t.Errorf("state %+v, %v", st, err)
	}
	// A unit that ends at once is an error that says where to look.
	m1.Script(t, "sed -i 's/--data-dir/--bogus/; s/.Service./&\\nType=notify/' "+unit)
	if err := c.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := stopAndStart(t.Context(), c, e); err == nil || !strings.Contains(err.Error(), "exit-code") {
		t.Errorf("a failing unit: got %v", err)
	}
}

// TestStaticPods: a static pod is found, held until its process is gone, stays away over a reboot, is changed
// while it is held, and runs again.
func TestStaticPods(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{})
	cluster := machines.Etcd(t, n, machines.EtcdOptions{Flavour: machines.StaticPod})
	mem := cluster.Members[0]
	m, c := seen(t, mem.Machine)
	e := the(t, m)
	check(t, e, mem, host.StaticPod)
	ctx := t.Context()
	if pid, err := c.Running(ctx, e); err != nil || pid <= 0 {
		t.Fatalf("running: %d, %v", pid, err)
	}
	for range 2 {
		if err := c.Hold(ctx, e); err != nil {
			t.Fatal(err)
		}
	}
	if out := mem.Run(ctx, "pgrep", "-x", "etcd").Stdout; out != "" {
		t.Errorf("held, and process %s runs", out)
	}
	mem.Reboot(t)
	m, c = seen(t, mem.Machine)
	e = the(t, m)
	if pid, err := c.Running(ctx, e); err != nil || pid != 0 || !e.Held {
		t.Errorf("after a reboot: running %d, %v; held %v", pid, err, e.Held)
	}
	if _, err := control.Configure(m, e, map[string]string{"quota-backend-bytes": "1234567890"},
		"plan-1"); err != nil {
		t.Fatal(err)
	}
	if aside, moved, err := disk.SetAside(m.Path(mem.DataDir), "x", disk.Accepted); err != nil || !moved ||
		!strings.HasSuffix(aside, "/etcd.bak-x") {
		t.Errorf("set aside: %s, %v, %v", aside, moved, err)
	}
	if err := disk.BringBack(m.Path(mem.DataDir), "x"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := c.Start(ctx, e); err != nil {
			t.Fatal(err)
		}
	}
	cluster.WaitHealthy(t)
	lab.Eventually(t, 10*time.Second, "etcd runs with the new flag", func() error {
		if out := mem.Run(ctx, "sh", "-c",
			"tr '\\0' ' ' < /proc/$(pgrep -x etcd)/cmdline").Stdout; !strings.Contains(out,
			"--quota-backend-bytes=1234567890") {
			return fmt.Errorf("it runs as %s", out)
		}
		return nil
	})
	if err := stopAndStart(ctx, c, e); err != nil {
		t.Fatal(err)
	}
	cluster.WaitHealthy(t)
	holdCopies(t, cluster)
	holdUnsynced(t, cluster)
}

// kubelet gives the machine's kubelet other flags.
func kubelet(t *testing.T, mem *machines.Member, flags string) {
	t.Helper()
	mem.WriteFile(t, "/etc/systemd/system/kubelet.service.d/flags.conf",
		"[Service]\nExecStart=\nExecStart=/usr/bin/kubelet "+flags+"\n", 0o644, "")
	mem.Script(t, "systemctl daemon-reload; systemctl restart kubelet")
}

// holdCopies: with a copy of the manifest in the kubelet's directory, the kubelet starts etcd again from it
// when the manifest goes. Held is held all the same, and a change is refused with the names of both.
func holdCopies(t *testing.T, cluster *machines.Cluster) {
	t.Helper()
	mem, ctx := cluster.Members[0], t.Context()
	kubelet(t, mem, "--file-check-frequency=2s")
	dir := "/etc/kubernetes/manifests/"
	mem.Script(t, "cp "+dir+"etcd.yaml "+dir+"etcd.yaml.bak")
	cluster.WaitHealthy(t)
	m, c := seen(t, mem.Machine)
	e := the(t, m)
	if e.Manifest != dir+"etcd.yaml.bak" || len(e.Copies) != 1 || e.Copies[0] != dir+"etcd.yaml" ||
		m.ManifestCheck != 2*time.Second {
		t.Errorf("it runs from %s, copies %v, read every %v", e.Manifest, e.Copies, m.ManifestCheck)
	}
	_, err := control.Configure(m, e, map[string]string{"log-level": "debug"}, "plan-2")
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), "etcd.yaml.bak") {
		t.Errorf("a change: %v", err)
	}
	if err := c.Hold(ctx, e); err != nil {
		t.Fatal(err)
	}
	if left := mem.Run(ctx, "ls", dir).Stdout; left != "" {
		t.Errorf("the kubelet still has %s", left)
	}
	mem.Systemctl(t, "restart", "kubelet") // which reads its directory at once
	if pid, err := c.Running(ctx, e); err != nil || pid != 0 {
		t.Errorf("held, and running: %d, %v", pid, err)
	}
	if err := c.Start(ctx, e); err != nil {
		t.Fatal(err)
	}
	cluster.WaitHealthy(t)
}

// holdUnsynced: a kubelet that has reached no API server since it started does not stop a static pod. Then
// Hold ends the process itself, and nothing starts it again.
func holdUnsynced(t *testing.T, cluster *machines.Cluster) {
	t.Helper()
	mem, ctx := cluster.Members[0], t.Context()
	kubelet(t, mem, "--api=127.0.0.1:1 --file-check-frequency=2s")
	m, c := seen(t, mem.Machine)
	e := the(t, m)
	if err := c.Hold(ctx, e); err != nil {
		t.Fatal(err)
	}
	if pid, err := c.Running(ctx, e); pid != 0 || err != nil {
		t.Fatalf("etcd still runs as %d (%v)", pid, err)
	}
	if err := c.Start(ctx, e); err != nil {
		t.Fatal(err)
	}
	cluster.WaitHealthy(t)
}

func stopAndStart(ctx context.Context, c *control.Control, w *host.Workload) error {
	if err := c.Stop(ctx, w); err != nil {
		return err
	}
	return c.Start(ctx, w)
}
