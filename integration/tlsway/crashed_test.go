package tlsway

import (
	"fmt"
	"math"
	"math/big"
	"slices"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/load"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/fail"
	"etcd-steward/membership/pki/rollout"
)

// A crash is a SIGKILL of a member, which systemd or the kubelet starts again.
type crash struct {
	step    string
	leader  bool
	writers int
	// The writes that are due from begin to end can fail through the crash itself. Those of a follower are
	// in flight. Those of a leader are sent to it until another one is elected.
	begin, end time.Time
	failed     int
}

// TestMemberCrashes crashes another member in each phase, and repeats those crashes after the plan.
func TestMemberCrashes(t *testing.T) {
	lab.Soak(t)
	t.Run("default", func(t *testing.T) { newOrdeal(t, "3.6", assorted).compareCrashes("", planKinds...) })
	t.Run("safe", func(t *testing.T) {
		newOrdeal(t, "3.7", allUnits).compareCrashes(safeFlags, rollout.Enable)
	})
}

// compareCrashes requires that a plan adds no failure outside the crashes' own periods. Within them the
// counts are random, so they are compared in pairs, by a sign test.
func (o *ordeal) compareCrashes(flags string, kinds ...string) {
	o.shortenRestarts()
	var worse, better int64
	for _, kind := range kinds {
		with := o.openTrial(kind, flags).crashInEachPhase(flags == safeFlags)
		report := o.collectWrites()
		outside := attribute(report.Failed, with)
		without := o.repeatCrashes(with)
		outsideWithout := attribute(o.collectWrites().Failed, without)
		for i, c := range with {
			o.logf("result: %s, leader %t: %d failed, %d without a plan", c.step, c.leader, c.failed,
				without[i].failed)
			if c.failed > without[i].failed {
				worse++
			} else if c.failed < without[i].failed {
				better++
			}
		}
		o.logf("result: %s%s: %d writes; outside the crashes %d failed, %d without a plan", kind, flags,
			report.Acknowledged, len(outside), len(outsideWithout))
		if len(outside) > len(outsideWithout) {
			o.t.Errorf("writes failed outside the crashes: %v", outside[:min(len(outside), 20)])
		}
	}
	chance := 0.0
	for k, n := worse, worse+better; k <= n; k++ {
		chance += math.Ldexp(float64(new(big.Int).Binomial(n, k).Int64()), -int(n))
	}
	o.logf("result: with a plan, %d crashes were worse and %d better; p = %.3f", worse, better, chance)
	if chance < 0.01 {
		o.t.Error("crashes fail more writes during a plan")
	}
}

// attribute counts the failures of each crash, and returns the others.
func attribute(failed []load.Failure, crashes []*crash) []load.Failure {
	return slices.DeleteFunc(failed, func(f load.Failure) bool {
		i := slices.IndexFunc(crashes,
			func(c *crash) bool { return f.At.After(c.begin) && f.At.Before(c.end) })
		if i >= 0 {
			crashes[i].failed++
		}
		return i >= 0
	})
}

func (o *ordeal) shortenRestarts() {
	for _, m := range o.cluster.Members {
		if m.Files.Unit != "" {
			m.Script(o.t, "sed -i s/RestartSec=10s/RestartSec=3s/ "+m.Files.Unit+"; systemctl daemon-reload")
		}
	}
}

// crashMember kills a member, calls meanwhile, and waits until the member serves a client again.
func (o *ordeal) crashMember(m *machines.Member, step string, as client, meanwhile func()) *crash {
	c := &crash{step: step, leader: o.awaitMember(as, m), writers: len(o.active)}
	c.begin = time.Now().Add(-2 * time.Second)
	m.Must(o.t, "pkill", "-KILL", "-x", "etcd")
	if c.end = time.Now().Add(time.Second); c.leader {
		c.end = c.end.Add(2 * electionTimeout)
	}
	o.logf("crashed %s, leader %t", m.Name, c.leader)
	meanwhile()
	time.Sleep(time.Until(c.end)) // no two crashes share a period
	o.awaitMember(as, m)
	return c
}

// otherMember returns a random member that is not on a machine.
func (o *ordeal) otherMember(machine int) *machines.Member {
	return o.cluster.Members[(machine+1+o.random.IntN(2))%3]
}

// crashInEachPhase completes the plan. As a random step of each phase begins, another member crashes.
func (tr *trial) crashInEachPhase(oldUnit bool) (all []*crash) {
	var steps []string
	for _, phase := range tr.phases() {
		steps = append(steps, tr.someStep(phase))
	}
	for _, m := range tr.cluster.Members {
		m.Must(tr.t, "cp", m.Files.Config, "/root/old")
	}
	bothPorts := []string{
		rollout.ActionSwitchClients, rollout.ActionSwitchPeers,
		rollout.ActionProbe, rollout.ActionAwaitClients,
	}
	tr.onPoint = func(p point) {
		if p.moment != "before do" || !slices.Contains(steps, p.step.Name) {
			return
		}
		m, step, as := tr.otherMember(p.machine), p.step.Name, tr.reader
		if oldUnit && slices.Contains(bothPorts, p.step.Action) {
			m.Script(tr.t, fmt.Sprintf("cp %s /root/new; cp /root/old %[1]s", m.Files.Config))
			all = append(all, tr.crashMember(m, step+" (old unit)", plaintext, p.release))
			if _, err := tr.askMember(oldOnly, m, 3*time.Second); err == nil {
				tr.t.Fatalf("%s serves TLS with its old unit", m.Name)
			}
			m.Must(tr.t, "cp", "/root/new", m.Files.Config)
			as = plaintext
		}
		all = append(all, tr.crashMember(m, step, as, p.release))
	}
	tr.onExit = tr.allowFailedWrites
	tr.complete()
	return all
}

func (tr *trial) allowFailedWrites(machine int, code fail.Code, text string) bool {
	return code == fail.Wanting || tr.wantSuccess(machine, code, text)
}

// repeatCrashes crashes members of the same roles, under as many writers.
func (o *ordeal) repeatCrashes(crashes []*crash) (all []*crash) {
	for _, c := range crashes {
		o.writeAs([]client{{"both", "old"}, o.reader}[2-c.writers:]...)
		m := o.otherMember(o.random.IntN(3))
		for o.awaitMember(o.reader, m) != c.leader {
			m = o.otherMember(o.random.IntN(3))
		}
		o.active[o.reader].Await(o.t, 400) // clients return to the member that crashed last
		all = append(all, o.crashMember(m, c.step, o.reader, func() {}))
	}
	return all
}

// TestCrashInRestart crashes a member while the plan restarts another one. That costs three members their
// quorum, so writes may fail. None may be lost, and the plan must finish by itself.
func TestCrashInRestart(t *testing.T) {
	lab.Soak(t)
	o := newOrdeal(t, "3.6", assorted)
	o.shortenRestarts()
	for _, kind := range []string{rollout.Enable, rollout.RotateCA} {
		tr, crashes := o.openTrial(kind, ""), 0
		tr.onPoint = func(p point) {
			if p.moment != "before do" || !restartsMember(p.step) {
				return
			}
			own, other := o.cluster.Members[p.machine], o.otherMember(p.machine)
			o.awaitMember(o.reader, own)
			pid := own.Must(t, "pgrep", "-x", "etcd")
			p.release()
			lab.Eventually(t, patience, "the restart of "+own.Name, func() error {
				return own.Run(t.Context(), "sh", "-c", "! kill -0 "+pid).Err()
			})
			other.Must(t, "pkill", "-KILL", "-x", "etcd")
			o.logf("crashed %s", other.Name)
			crashes++
		}
		tr.onExit = tr.allowFailedWrites
		tr.complete()
		r := o.collectWrites()
		o.logf("result: %s: %d crashes; %d writes, %d failed", kind, crashes, r.Acknowledged, len(r.Failed))
	}
}
