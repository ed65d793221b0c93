package rollout

import (
	"crypto/tls"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/crash"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/load"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/pki"
)

// mortal makes every command die before and after each action; in a soak, also around each journal entry.
func (tr trial) mortal() trial {
	tr.At, tr.Points = crash.Fresh(tr.m.t), []string{"before do", "after do", "before undo", "after undo"}
	if lab.Soaking() {
		tr.Points = []string{""}
	}
	return tr
}

// checkDone fails the test unless the plan is done, without a failed write of its canary.
func (tr trial) checkDone() {
	tr.m.t.Helper()
	tr.m.needQuietMoves()
	status := tr.status()
	if count := CanaryTotal(status); status.Phase != plan.Done || count.Failed > 0 || count.Writes == 0 {
		tr.m.t.Errorf("the plan is %s; canary: %+v", status.Phase, count)
	}
	for _, s := range tr.plan.Steps {
		if tr.Points != nil && !slices.Contains(tr.At.Points(), "after do "+s.Name) {
			tr.m.t.Errorf("no command was killed after %s", s.Name)
		}
	}
}

// following returns a client that trusts both CAs. It has a certificate from the first until it is switched.
func following(old, next *pki.Authority) (conf *tls.Config, switched *atomic.Bool) {
	conf, switched = clientOf(old, next), new(atomic.Bool)
	before, after := conf.GetClientCertificate, clientOf(next).GetClientCertificate
	conf.GetClientCertificate = func(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if switched.Load() {
			return after(asked)
		}
		return before(asked)
	}
	return conf, switched
}

// enable runs a plan of `tls enable` under a plaintext client, which must be waited for, and a TLS client.
func (tr trial) enable(ca *pki.Authority) {
	m := tr.m
	m.t.Helper()
	plain, mixed := m.write("/plain/", nil), tr.pauseAt(tr.steps(ActionSwitchClients)[0])
	wait := tr.startAll()
	var secure *load.Writer
	mixed(func() { secure = m.write("/tls/", clientOf(ca)) })
	tr.awaitLine("waiting for the plaintext clients")
	if !strings.Contains(tr.log(), "127.0.0.1 (rollout.test, process") || tr.status().RollbackOver {
		m.t.Error("the plaintext client was not named, or not waited for")
	}
	report := plain.Stop()
	wait(fail.OK)
	tr.checkDone()
	m.checkWrites(report, clientOf(ca))
	m.checkWrites(secure.Stop(), clientOf(ca))
	m.checkMutual(ca)
}

// checkMutual fails the test unless the members accept only certificates from a CA.
func (m *masters) checkMutual(ca *pki.Authority) {
	m.t.Helper()
	m.accepts(true, "a certificate from the CA", clientOf(ca))
	m.accepts(false, "plaintext", nil)
	m.accepts(false, "no certificate", &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pki.Pool(ca.Cert)})
	for name, text := range m.files() {
		if strings.Contains(text, "http://") || strings.Contains(text, "AUTO_TLS") {
			m.t.Errorf("%s still has plaintext or auto-TLS:\n%s", name, text)
		}
		if strings.HasSuffix(name, "ca.pem") && strings.Count(text, "BEGIN") != 1 {
			m.t.Errorf("%s has more than the CA", name)
		}
	}
}

func TestEnableKilled(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	ca := newCA("etcd-ca")
	newMasters(t, shape{version: "3.5"}).open(Enable, ca, Options{}).mortal().enable(ca)
}

func TestRotateKilled(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	old, next := newCA("etcd-ca"), newCA("etcd-ca") // of one name
	m := newMasters(t, shape{version: "3.7", client: old, peer: old})
	conf, switched := following(old, next)
	writer, before, pid := m.write("/tls/", conf), m.files(), m.hosts["m2"].PID()

	tr := m.open(RotateLeaf, old, Options{}).mortal()
	tr.startAll()(fail.OK)
	tr.checkDone()
	for name, text := range m.files() {
		if isPair := strings.HasSuffix(name, "cert.pem") || strings.HasSuffix(name, "key.pem"); isPair ==
			(text == before[name]) {
			t.Errorf("%s: changed is %t, want %t", name, !isPair, isPair)
		}
	}
	if m.hosts["m2"].PID() != pid {
		t.Error("new leaf certificates have restarted etcd")
	}

	tr = m.open(RotateCA, next, Options{}).mortal()
	confirming, wait := tr.pauseAt(tr.steps(ActionConfirmCertificates)[0]), tr.startAll()
	confirming(func() {
		m.accepts(true, "the old CA's certificate", clientOf(old, next))
		switched.Store(true)
	})
	wait(fail.OK)
	tr.checkDone()
	m.checkWrites(writer.Stop(), conf)
	m.checkMutual(next)
	m.accepts(false, "the old CA's certificate", clientOf(old, next))
}

// rollBackAfter interrupts a command after a step, and rolls the plan back there. The others follow. All die
// around every step that they undo. forward and back are called while the plan goes in that direction.
func (tr trial) rollBackAfter(s plan.Step, forward, back func()) {
	tr.m.t.Helper()
	before := tr.m.files()
	tr.At, tr.Points = crash.Fresh(tr.m.t), []string{"before undo", "after undo"}
	tr.touch("interrupt-" + s.Name)
	others, command := tr.startAll(s.Party), tr.start(s.Party)
	forward()
	command().want(tr.m.t, fail.Interrupted, "")
	tr.Rollback = true
	command = tr.start(s.Party)
	back()
	command().want(tr.m.t, fail.OK, "")
	others(fail.Failed)
	if phase := tr.status().Phase; phase != plan.RolledBack {
		tr.m.t.Errorf("the plan is %s", phase)
	}
	if diff := cmp.Diff(before, tr.m.files()); diff != "" {
		tr.m.t.Errorf("after the rollback (-before +after):\n%s", diff)
	}
}

// The rollback from the last phase passes through all others.
func TestEnableRolledBack(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	m, ca := newMasters(t, shape{version: "3.7"}), newCA("etcd-ca")
	writer := m.write("/plain/", nil)
	tr := m.open(Enable, ca, Options{})
	tr.rollBackAfter(tr.steps(ActionSwitchPeers)[2], func() {}, func() {})
	m.checkWrites(writer.Stop(), nil)
	m.accepts(false, "TLS", clientOf(ca))
}

func TestRotateRolledBack(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	old, next := newCA("old"), newCA("new")
	m := newMasters(t, shape{version: "3.5", client: old, peer: old})
	conf, switched := following(old, next)
	writer := m.write("/tls/", conf)
	tr := m.open(RotateLeaf, old, Options{})
	tr.rollBackAfter(tr.steps(ActionInstall)[2], func() {}, func() {})

	tr = m.open(RotateCA, next, Options{})
	confirming, back := tr.pauseAt(tr.steps(ActionConfirmCertificates)[0]),
		tr.steps(ActionConfirmTrust)[0]
	back.Name = "undo " + back.Name
	returning := tr.pauseAt(back)
	tr.rollBackAfter(tr.steps(ActionDistrust)[1],
		func() { confirming(func() { switched.Store(true) }) },
		func() { returning(func() { switched.Store(false) }) })
	m.checkWrites(writer.Stop(), conf)
	m.accepts(false, "the new CA's certificate", clientOf(next, old))
}
