package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// installVersion replaces both programs of a machine, as a package does: by rename, beside running ones.
func (f *fleet) installVersion(m *machines.Machine, previous bool) {
	f.t.Helper()
	for _, name := range []string{"steward", "stewardd"} {
		program := lab.Built(name)
		if previous {
			program = lab.Tool(f.t, "previous/"+name)
		}
		m.Install(f.t, program, "/usr/local/bin/new")
		m.Must(f.t, "mv", "/usr/local/bin/new", "/usr/local/bin/"+name)
	}
	if got := f.run(0, m, "version").Stdout; strings.Contains(got, "previous") != previous {
		f.t.Fatalf("%s has %s", m.Name, got)
	}
}

// TestMachinesTwoVersions restores three masters that run this version and the previous one. First the
// previous version makes the plan, and one master is upgraded in the middle of its part. Then this version
// makes the plan.
func TestMachinesTwoVersions(t *testing.T) {
	lab.Soak(t)
	f := newFleet(t, 3, 3, machines.EtcdOptions{})
	m1, m2, m3 := f.n.Machines[0], f.n.Machines[1], f.n.Machines[2]
	f.installVersion(m1, true)
	f.installVersion(m3, true)
	f.startDaemon(m1)
	good := f.makeMistake()

	m1.WriteFile(t, ordealIdentity, f.identity.String()+"\n", 0o600, "")
	first := m1.Exec(t, stewardArgs("restore", "plan", "--identity", ordealIdentity, "--yes", "--to-revision",
		fmt.Sprint(good.Header.Revision))...)
	var run []string
	lab.Eventually(t, 2*time.Minute, "the plan's code is printed", func() error {
		found := restoreCode.FindStringSubmatch(first.Tail(64 << 10))
		if found == nil {
			return errors.New(first.Tail(4 << 10))
		}
		run = append([]string{"env", "STEWARD_PLAN_CODE=" + found[1]},
			stewardArgs("restore", "run", "--yes")...)
		return nil
	})
	interrupted := m3.Exec(t, run...)
	lab.Eventually(t, 2*time.Minute, "m3 has rebuilt its data and waits for m2", func() error {
		if out := interrupted.Tail(64 << 10); !strings.Contains(out, "waiting for") {
			return errors.New(out)
		}
		return nil
	})
	m3.Must(t, "pkill", "-9", "-x", "steward")
	<-interrupted.Done()
	f.installVersion(m3, false)
	for _, p := range []*machines.Process{m3.Exec(t, run...), m2.Exec(t, run...), first} {
		f.end(p)
	}
	f.c.WaitHealthy(t)
	got := f.keysAt(f.c.Client(t), 0)
	if got.Count != good.Count || got.Header.ClusterId == good.Header.ClusterId {
		t.Fatalf("cluster %x has %d keys, want a new one: %d", got.Header.ClusterId, got.Count, good.Count)
	}

	f.installVersion(m1, false)
	m1.Systemctl(t, "restart", "stewardd")
	f.installVersion(m2, true)
	f.putRecorded(map[string]*machines.Cluster{"main": f.c}, "upgraded")
	f.restoreAll()
	f.c.WaitHealthy(t)
	if got := f.keysAt(f.c.Client(t), 0); got.Count < good.Count || got.Header.Revision < 2_000_000_000 {
		t.Errorf("%d keys at revision %d after the second restore", got.Count, got.Header.Revision)
	}
}
