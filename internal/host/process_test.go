package host

import (
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
)

// TestPodProcess finds the static pod's process on a node where users run etcds and API servers in pods.
func TestPodProcess(t *testing.T) {
	root := unpackMachine(t, "kubeadm")
	m := Detect(root)
	e := only(t, root)
	proc := filepath.Join(root, "proc")
	fixture.Put(t, proc, "self/.keep", "")
	run := func(pid, cgroup string, args ...string) {
		fixture.Put(t, proc, pid+"/cmdline", strings.Join(args, "\x00")+"\x00")
		fixture.Put(t, proc, pid+"/cgroup", cgroup+"\n")
	}
	// another etcd with the same data directory
	run("10", "0::/system.slice", "etcd", "--data-dir=/var/lib/etcd", "--name=tenant")
	run("11", "0::/system.slice", "sh", "-c", "etcd --name=m1 --data-dir=/var/lib/etcd")
	if pid := m.PodProcess(e); pid != 0 {
		t.Errorf("process %d is mistaken for it", pid)
	}
	run("12", "0::/system.slice", "/usr/local/bin/etcd", "--data-dir=/var/lib/etcd", "--name", "m1")
	if pid := m.PodProcess(e); pid != 12 {
		t.Errorf("got process %d, want 12", pid)
	}
	// The kubelet's own records take precedence.
	fixture.Put(t, root, "var/log/pods/kube-system_etcd-m1_0123456789abcdef0123456789abcdef/.keep", "")
	fixture.Put(t, root, "var/log/pods/tenant_etcd-0_99999999-8888-7777-6666-555555555555/.keep", "")
	run("12", "0::/kubepods.slice/kubepods-pod99999999_8888_7777_6666_555555555555.slice/cri-x.scope", "etcd",
		"--data-dir=/var/lib/etcd", "--name=m1")
	if pid := m.PodProcess(e); pid != 0 {
		t.Errorf("a tenant's etcd-0 is taken for it: %d", pid)
	}
	run("13", "0::/kubepods.slice/kubepods-burstable-pod0123456789abcdef0123456789abcdef.slice/cri-y.scope",
		"etcd", "--data-dir=/changed")
	if pid := m.PodProcess(e); pid != 13 {
		t.Errorf("got process %d, want 13", pid)
	}
	if pod := PodOf(m, 12); pod != "tenant/etcd-0" {
		t.Errorf("process 12 is in pod %q", pod)
	}
	p := m.Part("kube-apiserver")[0]
	run("20", "0::/x", "kube-apiserver", "--etcd-servers=https://tenant:2379", "--secure-port=6443")
	if pid := m.PodProcess(p); pid != 0 {
		t.Errorf("a tenant's API server %d is taken for it", pid)
	}
	run("21", "0::/x", "kube-apiserver", "--advertise-address=10.0.0.11",
		"--etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt",
		"--etcd-certfile=/etc/kubernetes/pki/apiserver-etcd-client.crt",
		"--etcd-keyfile=/etc/kubernetes/pki/apiserver-etcd-client.key", "--etcd-servers=https://old:2379")
	if pid := m.PodProcess(p); pid != 21 {
		t.Errorf("got API server %d, want 21", pid)
	}
}

// TestPodProcessEvents distinguishes the processes of etcd and etcd-events.
func TestPodProcessEvents(t *testing.T) {
	root := t.TempDir()
	manifest := func(name string) string {
		return "metadata: {name: " + name + ", namespace: kube-system}\nspec: {containers: [{command: " +
			"[etcd, --name=m1, --data-dir=/var/lib/" + name + "]}]}\n"
	}
	fixture.Put(t, root, "etc/kubernetes/manifests/etcd.yaml", manifest("etcd"))
	fixture.Put(t, root, "etc/kubernetes/manifests/etcd-events.yaml", manifest("etcd-events"))
	fixture.Put(t, root, "var/log/pods/kube-system_etcd-m1_00000000000000000000000000000001/.keep", "")
	fixture.Put(t, root, "var/log/pods/kube-system_etcd-events-m1_00000000000000000000000000000002/.keep", "")
	proc := filepath.Join(root, "proc")
	fixture.Put(t, proc, "self/.keep", "")
	run := func(pid, uid, name string) {
		fixture.Put(t, proc, pid+"/cmdline", "etcd\x00--name=m1\x00--data-dir=/var/lib/"+name+"\x00")
		fixture.Put(t, proc, pid+"/cgroup",
			"0::/kubepods.slice/kubepods-burstable-pod"+uid+".slice/cri-x.scope\n")
	}
	m := Detect(root)
	for _, c := range []struct{ etcd, events int }{{0, 10}, {11, 10}} {
		run("10", "00000000000000000000000000000002", "etcd-events")
		if c.etcd > 0 {
			run("11", "00000000000000000000000000000001", "etcd")
		}
		for name, want := range map[string]int{"etcd": c.etcd, "etcd-events": c.events} {
			e, err := m.Etcd(name)
			if err != nil {
				t.Fatal(err)
			}
			if pid := m.PodProcess(e); pid != want {
				t.Errorf("%s: got process %d, want %d", name, pid, want)
			}
		}
	}
}

// TestForced: force-new-cluster is found in the configuration and in the running process, but not in that of
// another etcd.
func TestForced(t *testing.T) {
	root := t.TempDir()
	manifest := func(more string) {
		fixture.Put(t, root, "etc/kubernetes/manifests/etcd.yaml",
			"metadata: {name: etcd, namespace: kube-system}\n"+
				"spec: {containers: [{command: [etcd, --name=m1, --data-dir=/var/lib/etcd"+more+"]}]}\n")
	}
	proc := filepath.Join(root, "proc")
	fixture.Put(t, proc, "self/.keep", "")
	run := func(args ...string) { fixture.Put(t, proc, "10/cmdline", strings.Join(args, "\x00")+"\x00") }
	manifest("")
	run("etcd", "--name=m1", "--data-dir=data", "--force-new-cluster")
	if got := Detect(root).Forced(); len(got) != 0 {
		t.Errorf("another etcd: got %+v", got)
	}
	run("etcd", "--name=m1", "--data-dir=/var/lib/etcd", "--force-new-cluster")
	if got := Detect(root).Forced(); len(got) != 1 || !got[0].Running || got[0].Source != "" {
		t.Errorf("running: got %+v", got)
	}
	manifest(", --force-new-cluster=true")
	run("etcd", "--name=m1", "--data-dir=/var/lib/etcd")
	if got := Detect(root).Forced(); len(got) != 1 || got[0].Running || got[0].Source == "" {
		t.Errorf("configured: got %+v", got)
	}
}
