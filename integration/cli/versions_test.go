package cli

import (
	"fmt"
	"strings"
	"testing"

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

// TestUpgradeOfMasters follows docs/reference/upgrading.md from the previous release, one master after the
// other. Meanwhile, each release restores the cluster with masters of the other, and --ssh is refused.
func TestUpgradeOfMasters(t *testing.T) {
	lab.Soak(t)
	f := newFleetWithoutStore(t, 4, 3, machines.EtcdOptions{})
	for _, m := range f.n.Machines {
		f.installVersion(m, true)
	}
	d := deskOf(f, 3)
	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	upgrade := func(m *machines.Member) {
		d.installVersion(m.Machine, false)
		m.Systemctl(t, "restart", "stewardd")
		d.write(m)
		d.awaitStored(m)
	}
	rewind := func(planner, second, third *machines.Member) {
		good, written := d.awaitStored(planner), d.written
		d.write(planner)
		d.awaitStored(planner)
		d.written = written
		d.recoversOnEach(fmt.Sprint("steward recover --to-revision ", good),
			planner.Machine, second.Machine, third.Machine)
		d.wantWhole(m1, m2, m3)
	}
	wantRefused := func(words string) {
		t.Helper()
		code, screen := d.outcome(d.begins(d.laptop, d.overSSH()))
		if screen = strings.Join(strings.Fields(screen), " "); code != 2 || !strings.Contains(screen, words) {
			t.Fatalf("got the exit code %d, want 2 and %q: %s", code, words, screen)
		}
	}

	upgrade(m1)
	d.loseData(m3)
	wantRefused("is installed on " + m1.Name + " ")
	d.installVersion(d.laptop, false)
	wantRefused("is installed on " + m2.Name + ", " + m3.Name)
	if m3.Exists(t, m3.DataDir+"/member") {
		t.Fatal("a refused run has repaired a member")
	}
	d.recovers(m3.Machine, "steward recover")
	rewind(m1, m2, m3)
	upgrade(m2)
	rewind(m3, m1, m2)
	upgrade(m3)
	d.loseData(m2)
	d.recovers(d.laptop, d.overSSH())
	d.wantWhole(m1, m2, m3)
}
