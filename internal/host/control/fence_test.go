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

// TestEndPods: a pod that comes back is ended again. Only etcd gets the time to shut down.
func TestEndPods(t *testing.T) {
	t.Parallel()
	c := &Control{Machine: &host.Machine{Root: "/"}}
	w := &host.Workload{Name: "pod", Kind: host.StaticPod}
	w.Program = "pod-" + rand.Text() // no other process of the host has this name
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
	wantEnd := func(p *lab.Process, want string) {
		t.Helper()
		if <-p.Done(); p.Err() == nil || !strings.Contains(p.Err().Error(), want) {
			t.Errorf("got %v, want %s", p.Err(), want)
		}
	}
	f := podFence{control: c, pods: []*host.Workload{w}}
	back := startPod("")
	if err := f.watchPods(t.Context(), time.Second); err != nil {
		t.Fatal(err)
	}
	wantEnd(back, "killed")

	stubborn, polite := startPod("trap '' TERM; "), startPod("")
	f.signalled = map[int]time.Time{stubborn.PID(): time.Now().Add(-podGrace)}
	if err := f.signalPod(w, c.Machine.PodProcesses(w), podGrace); err != nil {
		t.Fatal(err)
	}
	wantEnd(stubborn, "killed")
	wantEnd(polite, "terminated")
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

// TestFenceWatches: only a kubelet that has started without the manifests is not watched for its interval.
func TestFenceWatches(t *testing.T) {
	const manifests, parked = "/etc/kubernetes/manifests/", "/etc/kubernetes/steward-parked/"
	for name, c := range map[string]struct {
		etcdIn   string
		kubelet  int
		restarts []int
	}{
		"after a kit":          {parked, 7, []int{0}},
		"etcd may be starting": {manifests, 7, []int{0}},
		"the unit is stopped":  {parked, 0, nil},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "proc/self/.keep", "")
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
				&m.Etcds[0], m.Part("kube-apiserver"), nil)
			took := time.Since(began)
			if err != nil || !slices.Equal(systemd.found, c.restarts) ||
				(c.restarts == nil && took < m.ManifestCheck) || (c.restarts != nil && took > 5*time.Second) {
				t.Errorf("%s: %v after %v, with restarts %v", name, err, took, systemd.found)
			}
		})
	}
}

// TestWakeKubelet: a kubelet that may still be starting is not restarted, since it would only begin again.
func TestWakeKubelet(t *testing.T) {
	for age, want := range map[time.Duration]time.Duration{
		time.Hour: 10 * time.Second, 25 * time.Second: 10 * time.Second, 4 * time.Second: 26 * time.Second,
	} {
		root := t.TempDir()
		fixture.Put(t, root, "proc/self/.keep", "")
		fixture.Put(t, root, "/etc/kubernetes/manifests/etcd.yaml",
			"metadata: {name: etcd}\nspec: {containers: [{command: [etcd]}]}\n")
		m := host.Detect(root)
		m.Kubelet, m.ManifestCheck = &host.Workload{Kind: host.Unit, Unit: "kubelet.service"}, time.Second
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			kubelet := UnitState{PID: 7, Started: began.Add(-age)}
			systemd := &restartLog{said: said{is: kubelet}, manifests: root}
			err := (&Control{Machine: m, Services: systemd}).WakeKubelet(t.Context(), t.Logf, &m.Etcds[0])
			took, restarts := time.Since(began).Round(time.Second), len(systemd.found)
			if err != nil || restarts != 1 || took != want {
				t.Errorf("age %v: %v, %d restarts after %v, want one after %v", age, err, restarts, took, want)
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
