package rollout

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/control"
)

// kill ends a member as a crash does.
func (m *masters) kill(name string) {
	m.t.Helper()
	if err := syscall.Kill(m.hosts[name].PID(), syscall.SIGKILL); err != nil {
		m.t.Fatal(err)
	}
	lab.Eventually(m.t, time.Minute, name+" has ended", func() error {
		if m.hosts[name].PID() != 0 {
			return errors.New("it runs")
		}
		return nil
	})
}

// With a second peer port, a member that returns with its unit from before the plan stays in the cluster.
// While it is down, no other member restarts.
func TestEnableSafe(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	m, ca := newMasters(t, shape{spaced: true}), newCA("etcd-ca")
	safe := Options{PeerPortShift: 1}
	busy := must(net.Listen("tcp", strings.Replace(m.peers[0], ":2380", ":2381", 1)[len("http://"):]))
	m.refuses(Enable, ca, safe, "second peer port is not free")
	_ = busy.Close()
	tr := m.open(Enable, ca, safe)
	switches := tr.steps(ActionSwitchPeers)
	first := switches[0].Party
	oldUnit := m.hosts[first].Env(t)
	switching, requiring := tr.pauseAt(switches[1]), tr.pauseAt(tr.steps(ActionRequire)[0])
	wait := tr.startAll()
	switching(func() {
		newUnit := m.hosts[first].Env(t)
		m.kill(first)
		fixture.Put(t, m.hosts[first].Root, "etc/etcd.env", oldUnit)
		m.control(first, control.VerbBegin)
		m.healthy()
		fixture.Put(t, m.hosts[first].Root, "etc/etcd.env", newUnit)
		m.control(first, control.VerbRestart)
	})
	next, other := tr.steps(ActionRequire)[0].Party, tr.steps(ActionRequire)[1].Party
	var pid int
	requiring(func() {
		pid = m.hosts[next].PID()
		m.kill(other)
		if err := os.Truncate(tr.file("log"), 0); err != nil {
			t.Fatal(err)
		}
	})
	tr.awaitLine("waiting to restart " + next)
	if m.hosts[next].PID() != pid {
		t.Errorf("%s was restarted while %s was down", next, other)
	}
	m.control(other, control.VerbBegin)
	wait(fail.OK)
	m.checkMutual(ca)
	if urls := m.files()["m1"]; !strings.Contains(urls, ":2381]") || strings.Contains(urls, ":2380") {
		t.Errorf("m1 has the URLs %s", urls)
	}
}

func TestEnableFromAutoTLS(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	m, ca := newMasters(t, shape{settings: Settings{"auto-tls": "true", "peer-auto-tls": "true"}}),
		newCA("etcd-ca")
	anonymous := m.write("/anonymous/", &tls.Config{InsecureSkipVerify: true})
	tr := m.open(Enable, ca, Options{Unverified: true})
	asking := tr.steps(ActionAwaitClients)[0].Party
	others := tr.startAll(asking)
	doubtful := tr
	doubtful.Unconfirmed = []Statement{StatementCertified}
	doubtful.start(asking)().want(t, fail.Unsafe, "steward tls enable --confirm certificates")
	report, certified := anonymous.Stop(), m.write("/tls/", clientOf(ca))
	tr.start(asking)().want(t, fail.OK, "")
	others(fail.OK)
	m.checkWrites(report, clientOf(ca))
	m.checkWrites(certified.Stop(), clientOf(ca))
	m.checkMutual(ca)
}

// etcd reports READY before it loads its client files.
func TestEnableMemberDiesAfterReady(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	m, ca := newMasters(t, shape{}), newCA("etcd-ca")
	tr := m.open(Enable, ca, Options{})
	victim, next := tr.steps(ActionServe)[0].Party, tr.steps(ActionServe)[1].Party
	before, pid := m.hosts[victim].Env(t), m.hosts[next].PID()
	m.hosts[victim].Instead["key-file"] = os.DevNull
	others := tr.startAll(victim)
	tr.start(victim)().want(t, fail.Failed, victim+" runs with its previous files again")
	m.healthy()
	if m.hosts[victim].Env(t) != before || m.hosts[next].PID() != pid {
		t.Error("the member keeps its new settings, or the next one was restarted")
	}
	tr.awaitLine("waiting for " + victim + " to resume")
	clear(m.hosts[victim].Instead)
	tr.start(victim)().want(t, fail.OK, "")
	others(fail.OK)
	m.checkMutual(ca)
}

func TestEnableSingleMemberWithPassword(t *testing.T) {
	t.Parallel()
	m, ca := newMasters(t, shape{members: 1, settings: Settings{"bcrypt-cost": "4"}}),
		newCA("etcd-ca")
	client := must(clientv3.New(m.config(nil)))
	must(client.UserAdd(t.Context(), "root", "secret"))
	must(client.UserGrantRole(t.Context(), "root", "root"))
	must(client.AuthEnable(t.Context()))
	_ = client.Close()
	fixture.Put(t, m.dir, "password", "secret")
	tr := m.open(Enable, ca, Options{})
	if !strings.Contains(strings.Join(tr.plan.Warnings, ""), "writes stall") {
		t.Errorf("the stall is not announced: %q", tr.plan.Warnings)
	}
	stranger := tr
	stranger.Password = ""
	stranger.start("m1")().want(t, fail.Unsafe, "--user root")
	tr.startAll()(fail.OK)
	tr.checkDone()
	m.checkMutual(ca)
	m.checkNoKeys()
}
