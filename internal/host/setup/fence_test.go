package setup

import (
	"crypto/rand"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"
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
	if err := NewControl(m).Hold(t.Context(), &m.Etcds[0]); err != nil {
		t.Fatal(err)
	}
	if now := host.Detect(root).Etcds; len(now) != 1 || now[0].Manifest != manifest {
		t.Errorf("got %+v, want %s", now, manifest)
	}
}
