package control

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
)

// TestAstray: if a running etcd is not the intended one, the error names its cluster, member or data
// directory.
func TestAstray(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts etcd")
	}
	cluster := lab.StartEtcd(t, lab.EtcdOptions{Version: "3.7", UnsafeNoFsync: true})
	dir := cluster.DataDir(0)
	m, e := &host.Machine{Root: "/"}, &host.Workload{Settings: conf.Settings{"data-dir": {Value: dir}}}
	e.Name, e.Kind = "etcd", host.Unit
	id, err := m.Whose(e)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := disk.Holder(dir)
	if err != nil || pid <= 0 {
		t.Fatalf("the process: %d, %v", pid, err)
	}
	ctl := &Control{Machine: m, Services: said{is: UnitState{PID: pid, Active: "active"}}}
	other := *e
	other.Settings = conf.Settings{"data-dir": {Value: t.TempDir()}}
	for what, c := range map[string]struct {
		e    *host.Workload
		want host.Identity
		says string
	}{
		"as meant": {e, id, ""},
		"cluster": {
			e,
			host.Identity{Cluster: 7, Member: id.Member},
			fmt.Sprintf("in cluster %x instead of 7", id.Cluster),
		},
		"member": {
			e,
			host.Identity{Cluster: id.Cluster, Member: 7},
			fmt.Sprintf("is member %x instead of 7", id.Member),
		},
		"data directory": {&other, id, "uses data directory " + dir},
	} {
		err := ctl.Astray(t.Context(), c.e, c.want)
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %q", what, err, c.says)
		}
	}
}

// TestPark checks that a manifest is always in exactly one of two directories.
func TestPark(t *testing.T) {
	root := t.TempDir()
	manifest, parked := "/etc/kubernetes/manifests/etcd.yaml", "/etc/kubernetes/steward-parked"
	fixture.Put(t, root, manifest, "one")
	m := &host.Machine{Root: root, Manifests: "/etc/kubernetes/manifests"}
	for range 2 {
		if err := park(m, manifest); err != nil {
			t.Fatal(err)
		}
	}
	fixture.Put(t, root, manifest, "two") // an installer wrote it again
	if err := park(m, manifest); err != nil {
		t.Fatal(err)
	}
	if got := m.Tree().List(parked); len(got) != 2 || got[0] != "etcd.yaml" ||
		!strings.HasPrefix(got[1], "etcd.yaml.steward-") {
		t.Errorf("parked: %s", got)
	}
	for range 2 {
		if err := unpark(m, manifest); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(filepath.Join(root, manifest)); string(text) != "two" {
		t.Errorf("got %s, %v", text, err)
	}
	if err := park(m, "/etc/kubernetes/manifests/none.yaml"); err == nil {
		t.Error("nothing was parked")
	}
	if err := unpark(m, "/etc/kubernetes/manifests/none.yaml"); err == nil {
		t.Error("nothing was released")
	}
}

// said is a systemd in which every unit has the same state.
type said struct {
	Services
	is UnitState
}

func (s said) State(context.Context, string) (UnitState, error) { return s.is, nil }

// TestProcess: a process without a known number has no number in what people read.
func TestProcess(t *testing.T) {
	for want, st := range map[string]UnitState{
		"":                                      {Active: "inactive"},
		"process 12":                            {Active: "active", PID: 12},
		"systemd keeps restarting it":           {Active: "activating", Sub: "auto-restart"},
		"systemd reports activating, start-pre": {Active: "activating", Sub: "start-pre"},
	} {
		c := &Control{Machine: &host.Machine{Root: t.TempDir()}, Services: said{is: st}}
		if got, err := c.Process(t.Context(),
			&host.Workload{Name: "etcd", Kind: host.Unit, Unit: "etcd.service"}); err != nil || got != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}

// TestOwnedEtcd: nothing is started, stopped or held on a machine whose etcd a distribution manages.
func TestOwnedEtcd(t *testing.T) {
	for _, file := range []string{
		"var/lib/rancher/k3s/server/db/etcd/config", "var/lib/k0s/etcd/x", "usr/bin/machined",
		"etc/kubernetes/static-pod-resources/etcd-certs/x", "etc/kubernetes/manifests/etcd-manager-main.yaml",
	} {
		root := t.TempDir()
		fixture.Put(t, root, file, "{}")
		w := &host.Workload{Name: "etcd", Kind: host.Unit, Unit: "etcd.service"}
		ctl := &Control{Machine: host.Detect(root)} // without Services: it must not come to them
		for what, err := range map[string]error{
			"start": ctl.Start(t.Context(), w), "stop": ctl.Stop(t.Context(), w),
			"hold":    ctl.Hold(t.Context(), w),
			"release": ctl.Release(t.Context(), w), "enable": ctl.Enable(t.Context(), w, true),
		} {
			if fail.ExitCode(err) != fail.Unsafe {
				t.Errorf("%s: %s: got %v", file, what, err)
			}
		}
	}
}
