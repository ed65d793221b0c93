package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// said waits for a text in the output of a command.
func (f *fleet) said(p *machines.Process, words string) {
	f.t.Helper()
	lab.Eventually(f.t, 2*time.Minute, "it says: "+words, func() error {
		if text := p.Tail(64 << 10); !strings.Contains(text, words) {
			return errors.New(text)
		}
		return nil
	})
}

// TestMachinesPartitioned checks three partitions. A new machine that drops the packets of one voter is
// refused before anything is changed. If it is cut off from the leader later, and then dies, no learner is
// left, and the operator closes the plan alone. If the leader is cut off while another member is removed,
// nothing is changed until it is back. Clients that write notice only the election.
func TestMachinesPartitioned(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 4, 3, machines.EtcdOptions{})
	leader := f.c.Leader(t)
	var others []*machines.Member
	for _, m := range f.c.Members {
		if m != leader {
			others = append(others, m)
		}
	}
	by, goes := others[0], others[1]
	cli := f.c.Client(t, by.Endpoint)
	w := machines.Write(t, f.c.ClientConfig(t, by.Endpoint, goes.Endpoint), machines.WriterOptions{})
	f.blackHoled(by, goes, leader)
	f.want(cli, "etcd1", "etcd2", "etcd3")

	op := by.Exec(t, stewardArgs("member", "remove", goes.MemberName, "--force", "the test shrinks it",
		"--yes")...)
	f.said(op, "backup: take")
	leader.Cut(t)
	lab.Eventually(t, 3*time.Minute, "the removal waits, or gives up", func() error {
		text := op.Tail(64 << 10)
		select {
		case <-op.Done():
			return nil
		default:
		}
		if !strings.Contains(text, "not now: ") {
			return errors.New(text)
		}
		return nil
	})
	f.want(cli, "etcd1", "etcd2", "etcd3")
	w.SetEndpoints(by.Endpoint)
	leader.Heal(t)
	select {
	case <-op.Done():
	case <-time.After(6 * time.Minute):
		t.Fatalf("it is still running:\n%s", op.Tail(8<<10))
	}
	text := op.Tail(64 << 10)
	t.Log(text)
	if op.Err() != nil { // it gave up without a leader
		if !strings.Contains(text, "hint: ") {
			t.Errorf("it names no next command:\n%s", text)
		}
		f.c.WaitHealthy(t)
		f.want(cli, "etcd1", "etcd2", "etcd3")
		f.run(0, by.Machine, "plan", "run", memberPlan.FindString(text), "--party", "operator", "--yes")
	}
	f.want(cli, by.MemberName, leader.MemberName)
	w.Finish(t, cli).Check(t, stallMax)
}

// blackHoled adds a machine that cannot reach one voter, then not the leader, and finally never answers
// again.
func (f *fleet) blackHoled(by, voter, leader *machines.Member) {
	f.t.Helper()
	mem := f.prepare("m4")
	mem.Blackhole(f.t, voter.IP)
	op, id := f.begin(by.Machine, "member", "add", mem.MemberName, mem.PeerURL)
	r := f.run(4, mem.Machine, "member", "join", id, "--yes")
	if !strings.Contains(r.Stderr, voter.MemberName) ||
		!strings.Contains(r.Stderr, "cannot be reached as a peer") {
		f.t.Errorf("it does not name the unreachable member: %s", r.Stderr)
	}
	f.said(op, "to resume after: ")
	if text := op.Tail(64 << 10); strings.Contains(text, "add-member: add") ||
		!strings.Contains(text, "cannot be reached as a peer") {
		f.t.Errorf("the first machine printed\n%s", text)
	}
	op.Kill() // Ctrl-C would roll the plan back
	mem.Heal(f.t)
	join := mem.Exec(f.t, stewardArgs("member", "join", id, "--yes")...) // the first failure
	f.said(join, "configure: waiting for operator")
	op = by.Exec(f.t, stewardArgs("plan", "run", id, "--party", "operator", "--yes")...)
	f.said(op, "add-member: add")
	mem.Blackhole(f.t, leader.IP)
	f.said(join, "wait-started: wait until")
	for _, p := range []*machines.Process{join, op} {
		if err := p.Signal(unix.SIGINT); err != nil {
			f.t.Fatal(err)
		}
		f.said(p, "steward: ")
	}
	f.run(4, mem.Machine, "plan", "rollback", id, "--party", "operator", "--without", mem.MemberName,
		"--force", "wrong machine", "--yes")
	r = f.run(0, by.Machine, "plan", "rollback", id, "--party", "operator", "--without", mem.MemberName,
		"--force", "its network is permanently lost", "--yes")
	if !strings.Contains(r.Stderr, "not undone on m4") || !strings.Contains(r.Stdout, "rolled back") {
		f.t.Errorf("it does not list the remaining steps: %s%s", r.Stdout, r.Stderr)
	}
	mem.PowerCut(f.t)
}
