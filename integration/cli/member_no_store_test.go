package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// TestJourneyReplaceWithoutStore replaces a member that has lost its disk. Its certificates are in place, and
// steward was installed only for this.
func TestJourneyReplaceWithoutStore(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{})
	alive, lost := f.c.Members[:2], f.c.Members[2]
	cli := f.c.Client(t, alive[0].Endpoint)
	if _, err := cli.Put(t.Context(), "kept", "good"); err != nil {
		t.Fatal(err)
	}
	f.c.Stop(t, lost)
	lost.Must(t, "rm", "-r", lost.DataDir+"/member")
	f.c.WaitHealthy(t, alive...)
	// Even without --endpoints, the machine's own settings lead to the others.
	lab.Eventually(t, time.Minute, "the others agree on the loss", func() error {
		return lost.Run(t.Context(), "steward", "member", "replace", lost.MemberName, "--dry-run").Err()
	})

	free := occupy(t, lost.Machine, lost.IP+":2380")
	mishaps{fleet: f}.says(f.run(4, lost.Machine, "member", "replace", lost.MemberName, "--dry-run"), "port in use")
	// --wiped overrules the diagnosis, but not the step's own check.
	wantShell(t, lost.Machine, 4, "port in use: another process listens", "steward recover --dry-run --wiped etcd3")
	free()

	j := f.journey(2)
	screen := manual.Shows(t, "health-member-down", j.types(alive[0].Machine, "steward health -o wide"))
	screen = manual.Shows(t, "member-replace", j.types(lost.Machine, j.reads(screen, "steward member replace")))
	if lines := strings.Count(screen, "\n"); lines > 40 || strings.Count(screen, " PARTY ") != 1 {
		t.Errorf("the screen has %d lines, want at most 40, with one table", lines)
	}

	f.c.WaitHealthy(t)
	f.want(cli, "etcd1", "etcd2", "etcd3")
	if got, err := f.c.Client(t, lost.Endpoint).Get(t.Context(), "kept"); err != nil || got.Count != 1 {
		t.Errorf("the new member has %v, %v", got, err)
	}
	backup := defaultState + "/backups/" + memberPlan.FindString(screen) + ".db.zst"
	manual.Shows(t, "plan-status", lost.Must(t, "steward", "plan", "status", memberPlan.FindString(screen)))
	if mode := lost.Must(t, "stat", "-c", "%U %a", backup); strings.TrimSpace(mode) != "root 600" {
		t.Errorf("%s has the owner and mode %s", backup, mode)
	}
}

// TestMachinesJoinAlone kills the one command of a new machine twice. First it is rolled back, then resumed.
// The machine leaves again, and joins with a store.
func TestMachinesJoinAlone(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 2, 1, machines.EtcdOptions{})
	first, mem := f.c.Members[0], f.prepare("m2")
	cli, before := f.c.Client(t), mem.ReadFile(t, mem.Files.Config)
	add := []string{"member", "add", mem.MemberName, mem.PeerURL, "--endpoints", first.Endpoint, "--yes"}
	killAsLearner := func() string {
		p := mem.Exec(t, stewardArgs(add...)...)
		f.said(p, "catch-up: ")
		p.Kill()
		lab.Eventually(t, time.Minute, "steward has ended", func() error {
			if mem.Run(t.Context(), "pgrep", "-x", "steward").Code == 0 {
				return errors.New("it runs")
			}
			return nil
		})
		f.want(cli, "etcd1", "etcd2*")
		return memberPlan.FindString(p.Tail(64 << 10))
	}

	id := killAsLearner()
	if r := f.run(4, first.Machine, "member", "remove", "etcd2", "--yes"); !strings.Contains(r.Stderr, id) {
		t.Error("another machine is not told who has the lock")
	}
	f.run(0, mem.Machine, "plan", "rollback", id, "--yes")
	f.want(cli, "etcd1")
	if after := mem.ReadFile(t, mem.Files.Config); after != before {
		t.Errorf("the configuration is\n%s\nwant\n%s", after, before)
	}

	id = killAsLearner()
	r := f.run(0, mem.Machine, add...)
	for _, want := range []string{"resuming plan " + id, "next new machine: steward member add etcd3 "} {
		if !strings.Contains(r.Stderr, want) {
			t.Errorf("the command does not say %q", want)
		}
	}
	f.want(cli, "etcd1", "etcd2")

	f.run(0, mem.Machine, "member", "remove", "etcd2", "--yes")
	f.want(cli, "etcd1")
	mem.Must(t, "mkdir", "/srv/store")
	f.run(0, mem.Machine, append(add, "--store", "/srv/store", "--no-encryption")...)
	f.want(cli, "etcd1", "etcd2")
	if mem.Must(t, "find", "/srv/store", "-name", "*.db.zst") == "" {
		t.Error("the configured store has no backup")
	}
}

// TestMachinesThenGrow grows a survivor to three, while its stewardd sees the election of the restore.
func TestMachinesThenGrow(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{})
	m1 := f.c.Members[0]
	m1.WriteFile(t, survivorIdentity, f.identity.String()+"\n", 0o600, "")
	f.run(0, m1.Machine, "backup", "create") // with it, the key that stewardd signs with
	f.watchElections(m1.Machine)
	f.loseQuorum()
	a := f.types(m1.Machine, "steward restore survivor --single --then-grow --gone etcd2,etcd3 --yes "+
		"--use survivor "+siteIdentity, true)
	for _, m := range f.c.Members[1:] {
		id, _ := learnCode(a.awaits(`(?s)adding ` + m.MemberName + `;.*?asks for this code: [0-9A-Z-]{29}`)[0] + "\n")
		f.run(0, m.Machine, "member", "join", id, "--yes")
	}
	a.ends()
	f.want(f.c.Client(t), "etcd1", "etcd2", "etcd3")
}

// TestMachinesOldAddress adds a member on its own machine, with an address that it no longer has.
func TestMachinesOldAddress(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 2, 2, machines.EtcdOptions{})
	first, moved := f.c.Members[0], f.c.Members[1]
	f.run(0, first.Machine, "member", "remove", moved.MemberName, "--force", "the test shrinks it", "--yes")
	r := f.run(2, moved.Machine, "member", "add", moved.MemberName, "https://192.0.2.1:2380", "--endpoints",
		first.Endpoint, "--dry-run")
	mishaps{fleet: f}.says(r, "hint: steward member add "+moved.MemberName+" "+moved.PeerURL)
}
