package cluster

import (
	"net"
	"path"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
)

const (
	etcdUnit     = "/etc/systemd/system/etcd.service"
	etcdManifest = "/etc/kubernetes/manifests/etcd.yaml"
	plainUnit    = "[Service]\nExecStart=/usr/bin/etcd"
)

// jobAmong writes files below root, and returns a job on that machine.
func jobAmong(t *testing.T, root string, files map[string]string) *job {
	t.Helper()
	for name, text := range files {
		fixture.Put(t, root, name, text)
	}
	m := host.Detect(root)
	e, err := m.Etcd("")
	if err != nil {
		t.Fatal(err)
	}
	return &job{
		Task: &plan.Task{Plan: &plan.Plan{ID: "restore-1"}}, machine: m, etcd: e,
		basis: Basis{Snapshot: "a backup", InitialCluster: "m1=http://new:2380", Token: "new"},
	}
}

// TestContradictions: settings of the old cluster are corrected wherever they are. The old files are kept
// outside of the kubelet's directory, and a rollback brings them back.
func TestContradictions(t *testing.T) {
	const flags = "--initial-cluster=m1=http://old:2380 --initial-cluster-token old --force-new-cluster"
	const env = "ETCD_INITIAL_CLUSTER=m1=http://old:2380\nETCD_INITIAL_CLUSTER_STATE=new\n" +
		"ETCD_INITIAL_CLUSTER_TOKEN=old\nETCD_FORCE_NEW_CLUSTER=true\n"
	const debian = plainUnit + " $DAEMON_ARGS\nEnvironmentFile=-/etc/default/%p\n"
	const dropIn = "[Service]\nEnvironment=ETCD_FORCE_NEW_CLUSTER=1 ETCD_INITIAL_CLUSTER_TOKEN=old\n"
	const pod = "metadata: {name: etcd}\nspec:\n  containers:\n  - command:\n    - etcd\n"
	for name, files := range map[string]map[string]string{
		"unit":        {etcdUnit: plainUnit + " " + flags},
		"environment": {etcdUnit: plainUnit, etcdUnit + ".d/force.conf": dropIn},
		"defaults":    {etcdUnit: debian, "/etc/default/etcd": env},
		"arguments":   {etcdUnit: debian, "/etc/default/etcd": `DAEMON_ARGS="` + flags + `"`},
		"two places":  {etcdUnit: debian, "/etc/default/etcd": env, etcdUnit + ".d/force.conf": dropIn},
		"discovery":   {etcdUnit: debian, "/etc/default/etcd": "ETCD_DISCOVERY_SRV=old.example\n"},
		"config file": {
			etcdUnit:        plainUnit + " --config-file /etc/etcd.yml",
			"/etc/etcd.yml": "name: m1\ninitial-cluster-token: old\nforce-new-cluster: true\n",
		},
		"manifest":     {etcdManifest: pod + "    - " + strings.ReplaceAll(flags, " ", "\n    - ") + "\n"},
		"manifest env": {etcdManifest: pod + "    env: [{name: ETCD_FORCE_NEW_CLUSTER, value: \"true\"}]\n"},
	} {
		t.Run(name, func(t *testing.T) { correctAndUndo(t, files) })
	}
}

func correctAndUndo(t *testing.T, files map[string]string) {
	root := t.TempDir()
	j := jobAmong(t, root, files)
	before := j.etcd.Settings
	if warnings, err := CheckCanFence(j.machine, j.etcd); err != nil || len(warnings) > 0 {
		t.Fatalf("check: %q, %v", warnings, err)
	}
	edits, err := j.configure()
	if err != nil {
		t.Fatal(err)
	}
	now := jobAmong(t, root, nil).etcd.Settings
	for flag, want := range map[string]string{
		"initial-cluster": j.basis.InitialCluster, "initial-cluster-token": "new",
		"initial-cluster-state": "existing", forceFlag: "", "discovery-srv": "",
	} {
		if got := now[flag].Value; got != want {
			t.Errorf("%s is %q, want %q", flag, got, want)
		}
	}
	for _, e := range edits {
		kept, _ := j.machine.Tree().Read(e.Kept)
		if string(kept) != files[e.Path] || path.Dir(e.Kept) == j.machine.Manifests {
			t.Errorf("%s is kept in %q as %q", e.Path, e.Kept, kept)
		}
	}
	if err := control.UndoEdits(j.machine, j.Plan.ID, edits); err != nil {
		t.Fatal(err)
	}
	if now := jobAmong(t, root, nil).etcd.Settings; !before.EqualExcept(now) {
		t.Errorf("after the rollback: got %v, want %v", now, before)
	}
}

// TestForcedBesideAScript: force-new-cluster is removed even if the other settings cannot be changed, also
// when the step is repeated.
func TestForcedBesideAScript(t *testing.T) {
	root := t.TempDir()
	j := jobAmong(t, root, map[string]string{
		etcdUnit:        "[Service]\nEnvironmentFile=/etc/etcd.env\nExecStart=/opt/start\n",
		"/opt/start":    "#!/bin/sh\nexec /usr/bin/etcd --initial-cluster-token=old\n",
		"/etc/etcd.env": "ETCD_FORCE_NEW_CLUSTER=1\n",
	})
	for range 2 {
		edits, err := j.configure()
		if j = jobAmong(t, root, nil); err != nil || len(edits) != 1 || j.etcd.Settings[forceFlag].On() {
			t.Fatalf("got %v, %v, and settings %v", edits, err, j.etcd.Settings)
		}
	}
}

func TestCheckFence(t *testing.T) {
	const api = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	const pod = "metadata: {name: kube-apiserver}\nspec: {containers: [{command: [kube-apiserver]}]}\n"
	for want, files := range map[string]map[string]string{
		"define the same pod": {etcdUnit: plainUnit, api: pod, api + "~": pod},
		"a script sets force-new-cluster": {
			etcdUnit: "[Service]\nExecStart=/bin/sh -c '/usr/bin/etcd --force-new-cluster'\n",
		},
	} {
		j := jobAmong(t, t.TempDir(), files)
		if err := reportFence(j); fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	j := jobAmong(t, t.TempDir(), map[string]string{
		etcdUnit:        plainUnit + " --force-new-cluster --config-file /etc/etcd.yml",
		"/etc/etcd.yml": "name: m1\n",
	})
	if warnings, err := CheckCanFence(j.machine, j.etcd); err != nil || len(warnings) != 1 {
		t.Errorf("an ignored force-new-cluster: got %q, %v, want a warning", warnings, err)
	}
}

// TestOpenPort: the fence does not hold while something listens on the port of the API server.
func TestOpenPort(t *testing.T) {
	at := lab.FreeAddr(t)
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := strings.Cut(at, ":")
	api := []*host.Workload{{Settings: conf.Settings{"secure-port": {Value: port}}}}
	if err := awaitClosed(t.Context(), Pace{}, api); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("open: got %v", err)
	}
	_ = l.Close()
	if err := awaitClosed(t.Context(), Pace{Poll: time.Millisecond, Silent: time.Minute}, api); err != nil {
		t.Errorf("closed: got %v", err)
	}
}
