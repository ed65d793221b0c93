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

// TestMachinesSurvivor follows the advice of `steward health` on the last of three masters: every command and
// hint is typed as printed, and no key is lost.
func TestMachinesSurvivor(t *testing.T) {
	lab.System(t)
	t.Parallel()
	flavours := []machines.Flavour{machines.StaticPod}
	if lab.Soaking() {
		flavours = append(flavours, machines.Kubespray, machines.YAML, machines.DropIn)
	}
	for _, flavour := range flavours {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			survive(t, newFleet(t, 3, 3, machines.EtcdOptions{Flavour: flavour}))
		})
	}
}

func survive(t *testing.T, f *fleet) {
	t.Helper()
	cli, m1 := f.c.Client(t, f.c.Members[0].Endpoint), f.n.Machines[0]
	for i := range 50 {
		if _, err := cli.Put(t.Context(), fmt.Sprint("kept/", i), "good"); err != nil {
			t.Fatal(err)
		}
	}
	before := f.keysAt(cli, 0)
	f.run(0, m1, "backup", "create")
	if _, err := cli.Put(t.Context(), "kept/last", "newer than the backup"); err != nil {
		t.Fatal(err)
	}
	for _, lost := range f.n.Machines[1:] {
		lost.PowerCut(t)
	}
	const command = "steward restore survivor"
	if r := f.run(3, m1, "health", "-o", "wide"); !strings.Contains(r.Stdout, command) {
		t.Fatalf("health does not advise %s", command)
	}
	r := f.run(4, m1, "restore", "survivor")
	_, stop, _ := strings.Cut(r.Stderr, "hint: ")
	stop, _, _ = strings.Cut(stop, "; if etcd still runs")
	m1.Script(t, stop)
	f.awaitNoEtcd(m1)
	m1.WriteFile(t, survivorIdentity, f.identity.String()+"\n", 0o600, "")
	r = f.run(0, m1, "restore", "survivor", "--identity", survivorIdentity)
	for _, want := range []string{"1 of 3 voters: the others may have had", "They are one history"} {
		if !strings.Contains(r.Stdout, want) {
			t.Errorf("the result does not say %q", want)
		}
	}
	_, next, _ := strings.Cut(r.Stdout, "restore a cluster of one here:\n")
	next, _, _ = strings.Cut(next, "\n\n")
	// a script has no terminal, and cannot be asked
	next = strings.Replace(next, "restore data-dir", "restore data-dir --yes", 1)
	t.Logf("%s\n%s", next, m1.Script(t, "set -e\n"+next))
	f.c.Members = f.c.Members[:1]
	f.c.WaitHealthy(t)
	one := f.c.Client(t)
	if after := f.keysAt(one, 0); len(after.Kvs) != len(before.Kvs)+1 {
		t.Errorf("%d keys are left of %d", len(after.Kvs), len(before.Kvs)+1)
	}
	f.want(one, f.c.Members[0].MemberName)
}

const survivorIdentity = "/root/identity.txt"

func (f *fleet) awaitNoEtcd(m *machines.Machine) {
	f.t.Helper()
	lab.Eventually(f.t, time.Minute, "etcd is gone", func() error {
		if m.Run(f.t.Context(), "pgrep", "-x", "etcd").Code == 0 {
			return errors.New("it still runs")
		}
		return nil
	})
}

// killUnit kills the etcds of members, and keeps systemd from restarting them.
func (f *fleet) killUnit(members ...*machines.Member) {
	f.t.Helper()
	for _, m := range members {
		m.Script(f.t, "pkill -9 -x etcd; systemctl stop etcd; systemctl reset-failed")
	}
}

// mountData makes the data directory of a unit a mount point.
func (f *fleet) mountData(m *machines.Member) {
	f.t.Helper()
	m.Script(f.t, "systemctl stop etcd; mv /var/lib/etcd /srv/disk; mkdir /var/lib/etcd; "+
		"mkdir /srv/disk/lost+found; mount --bind /srv/disk /var/lib/etcd; systemctl start etcd")
	f.c.WaitHealthy(f.t)
}

// TestMachinesSurvivorPlan restores from a survivor with one command, first all masters and then one. etcd
// reads a config file, and has its data on a mount.
func TestMachinesSurvivorPlan(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{Flavour: machines.YAML})
	m1, others := f.c.Members[0], f.c.Members[1:]
	m1.WriteFile(t, survivorIdentity, f.identity.String()+"\n", 0o600, "")
	f.mountData(m1)
	f.run(0, m1.Machine, "backup", "create")
	f.run(4, m1.Machine, "restore", "survivor", "--single", "--yes") // the cluster works

	f.c.Stop(t, others[1])
	f.c.WaitHealthy(t, m1, others[0])
	w := machines.Write(t, f.c.ClientConfig(t, m1.Endpoint, others[0].Endpoint), machines.WriterOptions{})
	f.killUnit(m1, others[0])
	if r := f.run(4, m1.Machine, inPlaceArgs...); !strings.Contains(r.Stderr, "has 3 members") {
		t.Error("--in-place is refused for another reason")
	}
	all := []*attendant{
		f.types(m1.Machine, "steward restore survivor --plan --yes --identity "+survivorIdentity, true),
	}
	code := all[0].awaits("asks for this code: ([0-9A-Z-]{29})")[1]
	for _, m := range others {
		all = append(all, f.types(m.Machine, "STEWARD_PLAN_CODE="+code+" steward restore run --yes", true))
	}
	for _, a := range all {
		a.ends()
	}
	f.c.WaitHealthy(t)
	w.Finish(t, f.c.Client(t))

	f.surviveAlone(m1, others)
	f.majorityReturns(m1, others)
	m1.Script(t, "test -z \"$(ls "+defaultState+"/survivors)\"")
}

// surviveAlone types the command that `steward health` advises, and answers its questions.
func (f *fleet) surviveAlone(m *machines.Member, lost []*machines.Member) {
	f.t.Helper()
	cli := f.c.Client(f.t, m.Endpoint)
	put, err := cli.Put(f.t.Context(), "last", "newer than the backup")
	if err != nil {
		f.t.Fatal(err)
	}
	f.killUnit(lost...)
	f.awaitNoLeader(m)
	a := f.types(m.Machine, "steward restore survivor", true)
	a.answers("Stop etcd here", "y")
	a.answers("Age secret key", f.identity.String())
	a.answers("(?s)They are one history.*this single one", "single")
	a.answers("Store the snapshot", "y")
	a.answers("Are they lost", "y")
	a.answers("Restore the cluster", "y")
	a.ends()
	got, err := f.c.Client(f.t, m.Endpoint).Get(f.t.Context(), "last")
	if err != nil || got.Count != 1 || got.Header.ClusterId == put.Header.ClusterId ||
		got.Header.Revision < put.Header.Revision+500_000_000 {
		f.t.Fatalf("got %v, %v, want the key in a new cluster with a bump; was %v", got, err, put.Header)
	}
}

// majorityReturns starts the old members. The restored one refuses them, and neither side shuts down.
func (f *fleet) majorityReturns(restored *machines.Member, old []*machines.Member) {
	f.t.Helper()
	const refused = "cluster ID mismatch"
	var before []int
	for _, m := range old {
		before = append(before, strings.Count(m.Journal(f.t, "etcd"), refused))
		f.c.Start(f.t, m)
	}
	f.c.WaitHealthy(f.t)
	for i, m := range old {
		lab.Eventually(f.t, time.Minute, m.Name+" has reached the restored member", func() error {
			if strings.Count(m.Journal(f.t, "etcd"), refused) == before[i] {
				return errors.New("not yet")
			}
			return nil
		})
	}
	f.c.WaitHealthy(f.t)
	for _, m := range f.c.Members {
		if strings.Contains(m.Journal(f.t, "etcd"), "permanently removed") {
			f.t.Errorf("%s was told to shut down", m.Name)
		}
	}
	f.want(f.c.Client(f.t, restored.Endpoint), restored.MemberName)
}
