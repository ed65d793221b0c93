package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// A move is a script in the kubelet's directory, with the pods that run afterwards. "put a2 FILE" writes the
// second version of pod a.
type move struct{ what, script, want string }

var syncedMoves = []move{
	{"only a dot hides a file", "put a1 a.yaml; put b1 b.yaml~; put c1 .c.yaml", "a1 b1"},
	{"the last file of a pod runs, and an edit replaces a pod", "put a2 a.yaml.bak; put b2 b.yaml~", "a2 b2"},
	{"a pod returns from its other file", "mv a.yaml.bak b.yaml~ ..", "a1"},
}

var unsyncedMoves = []move{
	{"pods start", "put b1 b.yaml; put c1 c.yaml", "a1 b1 c1"},
	{"moves and edits have no effect", "mv a.yaml c.yaml ..; put b2 b.yaml; put d1 d.yaml", "a1 b1 c1 d1"},
	{"ended pods stay away, also in a new version", "pkill -f '^pause [ac]1'; put c2 c.yaml", "b1 d1"},
	{"a restart starts new versions beside old ones", "systemctl restart kubelet", "b1 b2 c2 d1"},
}

// TestLikeTheRealOne makes the same moves under the stand-in and under a real kubelet.
func TestLikeTheRealOne(t *testing.T) {
	lab.System(t)
	t.Parallel()
	for name, k := range map[string]machines.Kubelet{"stand-in": {}, "real": {Real: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := machines.Start(t, machines.Options{}).Machines[0]
			m.Install(t, machines.Program(t, "integration/pause"), "/usr/bin/pause")
			for _, mark := range strings.Fields("a1 a2 b1 b2 c1 c2 d1") {
				m.WriteFile(t, "/root/"+mark, machines.IdlePod(mark[:1], mark), 0o600, "")
			}
			k.Install(t, m)
			if m.Run(t.Context(), "test", "-w", "/proc/sys/vm/swappiness").Code == 0 {
				t.Error("the machine can change the sysctls of the host")
			}
			playMoves(t, m, syncedMoves, 0)
			k.Unsynced = true
			k.Restart(t, m)
			playMoves(t, m, unsyncedMoves, machines.ManifestCheck+time.Second)
			if k.Real {
				wantGroupsGone(t, m)
			}
		})
	}
}

// wantGroupsGone cuts the power. No container's control group may outlast that, as on a real machine.
func wantGroupsGone(t *testing.T, m *machines.Machine) {
	t.Helper()
	const list = `find /sys/fs/cgroup -type d -path '*/kubepods/*/pod*/*' 2>/dev/null || true`
	before := strings.Fields(m.Script(t, list))
	m.PowerCut(t)
	m.Boot(t)
	left := slices.DeleteFunc(strings.Fields(m.Script(t, list)), func(g string) bool {
		return !slices.Contains(before, g)
	})
	if len(before) == 0 || len(left) > 0 {
		t.Errorf("%d of %d control groups are left", len(left), len(before))
	}
}

// playMoves waits for the result of each move, which must then last for a while.
func playMoves(t *testing.T, m *machines.Machine, moves []move, lasts time.Duration) {
	t.Helper()
	for _, mv := range moves {
		m.Script(t, `put() { cp /root/$1 ../new; mv ../new $2; }; cd /etc/kubernetes/manifests; `+mv.script)
		differed := time.Now()
		lab.Eventually(t, 2*time.Minute, mv.what, func() error {
			var marks []string
			for line := range strings.Lines(m.Run(t.Context(), "pgrep", "-af", "^pause .").Stdout) {
				words := strings.Fields(line)
				marks = append(marks, words[len(words)-1])
			}
			slices.Sort(marks)
			got := strings.Join(marks, " ")
			if got != mv.want {
				differed = time.Now()
			} else if time.Since(differed) >= lasts {
				return nil
			}
			return fmt.Errorf("%q run, want %q", got, mv.want)
		})
	}
}
