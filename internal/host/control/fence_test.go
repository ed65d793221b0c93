package control

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
)

// TestEndPods: a process that ignores SIGTERM is killed, and one that appears later is ended, too.
func TestEndPods(t *testing.T) {
	t.Parallel()
	w := &host.Workload{Name: "pod", Kind: host.StaticPod}
	w.Program = "pod-" + rand.Text() // no other process of the host has this name
	c := &Control{Machine: &host.Machine{Root: "/"}}
	startPod := func(script string) *lab.Process {
		p := lab.Start(t, "pod", exec.Command("bash", "-c", script+"exec -a "+w.Program+" sleep 1000"))
		lab.Eventually(t, time.Minute, "the process is found", func() error {
			if !slices.Contains(c.Machine.PodProcesses(w), p.PID()) {
				return errors.New("not yet")
			}
			return nil
		})
		return p
	}
	stubborn, late := startPod("trap '' TERM; "), startPod("")
	f := podFence{
		control: c, pods: []*host.Workload{w},
		signalled: map[int]time.Time{stubborn.PID(): time.Now().Add(-podGrace)},
	}
	if err := f.watchPods(t.Context()); err != nil || f.firstAlive() != nil {
		t.Fatalf("got %v, and processes %v", err, c.Machine.PodProcesses(w))
	}
	for want, p := range map[string]*lab.Process{"killed": stubborn, "terminated": late} {
		if <-p.Done(); p.Err() == nil || !strings.Contains(p.Err().Error(), want) {
			t.Errorf("got %v, want %s", p.Err(), want)
		}
	}
}

// TestStaleParkedCopy: a copy that was parked earlier does not take the place of the manifest.
func TestStaleParkedCopy(t *testing.T) {
	const manifest = "/etc/kubernetes/manifests/etcd.yaml"
	root := t.TempDir()
	fixture.Put(t, root, "proc/self/.keep", "")
	for _, file := range []string{manifest, "/etc/kubernetes/steward-parked/etcd.yaml.bak"} {
		fixture.Put(t, root, file, "metadata: {name: etcd}\nspec: {containers: [{command: [etcd]}]}\n")
	}
	m := host.Detect(root)
	if err := New(m).Hold(t.Context(), &m.Etcds[0]); err != nil {
		t.Fatal(err)
	}
	if now := host.Detect(root).Etcds; len(now) != 1 || now[0].Manifest != manifest {
		t.Errorf("got %+v, want %s", now, manifest)
	}
}

// restartLog is a systemd that notes the manifests which the kubelet finds at each restart.
type restartLog struct {
	said
	manifests string
	found     []int
}

func (r *restartLog) Do(context.Context, Verb, string) error {
	files, err := os.ReadDir(r.manifests)
	r.found = append(r.found, len(files))
	return err
}

// TestFenceNeverRan: only a kubelet that has started without the manifests is not watched for its interval.
func TestFenceNeverRan(t *testing.T) {
	const manifests, parked = "/etc/kubernetes/manifests/", "/etc/kubernetes/steward-parked/"
	for name, c := range map[string]struct {
		etcdIn, file string
		kubelet      int
		restarts     []int
	}{
		"after a kit":          {parked, "/other", 7, []int{0}},
		"etcd has data":        {parked, "/data/member/snap/db", 7, nil},
		"etcd may be starting": {manifests, "/other", 7, nil},
		"the unit is stopped":  {parked, "/other", 0, nil},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "proc/self/.keep", "")
		fixture.Put(t, root, c.file, "")
		fixture.Put(t, root, c.etcdIn+"etcd.yaml", "metadata: {name: etcd}\nspec:\n"+
			"  containers: [{command: [etcd, --data-dir=/data], volumeMounts: [{name: d, mountPath: /data}]}]\n"+
			"  volumes: [{name: d, hostPath: {path: /data}}]\n")
		fixture.Put(t, root, manifests+"api.yaml",
			"metadata: {name: kube-apiserver}\nspec: {containers: [{command: [kube-apiserver]}]}\n")
		m := host.Detect(root)
		m.Kubelet = &host.Workload{Kind: host.Unit, Unit: "kubelet.service"}
		systemd := &restartLog{said: said{is: UnitState{PID: c.kubelet}}, manifests: root + manifests}
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := (&Control{Machine: m, Services: systemd}).Fence(t.Context(), t.Logf,
				m.Part("kube-apiserver"), []*host.Workload{&m.Etcds[0]})
			took := time.Since(began)
			if err != nil || !slices.Equal(systemd.found, c.restarts) ||
				(c.restarts == nil && took < m.ManifestCheck) || (c.restarts != nil && took > 5*time.Second) {
				t.Errorf("%s: %v after %v, with restarts %v", name, err, took, systemd.found)
			}
		})
	}
}

// TestLacksEtcd: an API server that may be using another etcd is never ended.
func TestLacksEtcd(t *testing.T) {
	for servers, want := range map[string]bool{
		"https://127.0.0.1:2379":                       true,
		"https://127.0.0.1:2379,https://10.0.0.2:2379": false,
		"https://10.0.0.2:2379":                        false,
	} {
		root := t.TempDir()
		fixture.Put(t, root, "proc/self/.keep", "")
		for name, flag := range map[string]string{
			"etcd": "--listen-client-urls=https://127.0.0.1:2379", "kube-apiserver": "--etcd-servers=" + servers,
		} {
			fixture.Put(t, root, "/etc/kubernetes/manifests/"+name+".yaml",
				"metadata: {name: "+name+"}\nspec: {containers: [{command: ["+name+", '"+flag+"']}]}\n")
		}
		m := host.Detect(root)
		if got := New(m).lacksEtcd(m.Part("kube-apiserver")[0], nil); got != want {
			t.Errorf("%s: got %t", servers, got)
		}
	}
}
