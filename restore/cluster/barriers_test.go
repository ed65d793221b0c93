package cluster

import (
	"context"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
)

func wantError(t *testing.T, err error, code fail.Code, text string) {
	t.Helper()
	if err == nil || fail.ExitCode(err) != code || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want exit code %d and %q", err, code, text)
	}
}

// until runs the steps of all machines that come before an action.
func (c crew) until(action string) {
	c.t.Helper()
	c.check(c.on(c.names, func(ctx context.Context, name string) error {
		return c.runUntil(ctx, name, action)
	}))
}

// TestNotFenced: nothing is renamed while an old member outside the plan answers, or while an etcd that was
// started by hand has the data open.
func TestNotFenced(t *testing.T) {
	t.Parallel()
	m, outsider := newMasters(t), lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	b, h := m.basis(), m.hosts["m1"]
	b.AddOld("m4", []string{"http://" + lab.FreeAddr(t)}, outsider.Endpoints())
	c := m.crew(m.open(b))
	c.until(CheckFenced)
	site, impatient := siteOf(h, openRepo(t, m.dir)), *c.runners["m1"]
	site.Pace.Silent, site.Control.Patience = time.Second, time.Second
	impatient.Actions = site.Actions()
	var told atomic.Int32
	impatient.Say = func(line string) {
		if strings.Contains(line, "waiting until nothing answers at "+outsider.Endpoint(0)) {
			told.Add(1)
		}
	}
	wantError(t, impatient.Run(t.Context(), c.plan, "m1"), fail.Unsafe, "answers at "+outsider.Endpoint(0))
	if told.Load() != 1 {
		t.Errorf("the wait was explained %d times, want once", told.Load())
	}
	outsider.Stop(0)
	m.check(c.runUntil(t.Context(), "m1", Replace))

	data := filepath.Join(h.Root, "var/lib/etcd")
	byHand := exec.CommandContext(t.Context(), h.Etcd, "--data-dir", data, "--listen-peer-urls",
		"http://"+lab.FreeAddr(t), "--listen-client-urls", m.clients["m1"], "--advertise-client-urls",
		m.clients["m1"])
	m.check(byHand.Start())
	lab.Eventually(t, time.Minute, "etcd has its database open", func() error {
		if pid, err := disk.Holder(data); pid == 0 {
			return errors.Join(err, os.ErrNotExist)
		}
		return nil
	})
	wantError(t, impatient.Run(t.Context(), c.plan, "m1"), fail.Failed, "still runs")
	if aside, _ := filepath.Glob(data + ".bak-*"); aside != nil {
		t.Errorf("%q was renamed", aside)
	}
	m.check(byHand.Process.Kill())
	_ = byHand.Wait()
	m.check(c.runUntil(t.Context(), "m1", Start))
	m.check(c.on(m.names, c.run))
	m.serves("m1", "good")
	m.checkCommonHash(b)
}

// checkCommonHash falsifies one member's answer in a survey of a restored cluster.
func (m *masters) checkCommonHash(b Basis) {
	j := restored{&job{Task: &plan.Task{}, whole: b, basis: b}}
	var v *probe.View
	lab.Eventually(m.t, time.Minute, "the members agree", func() (err error) {
		v, err = probe.Look(m.t.Context(), probe.Access{Endpoints: m.endpoints()}, probe.Options{Hash: true})
		if err == nil {
			_, err = j.commonHash(v)
		}
		return err
	})
	a := v.Answering()[2]
	for _, c := range []struct {
		falsify func()
		code    fail.Code
		says    string
	}{
		{func() { a.Hash.Sum++ }, fail.Wanting, "differ at revision"},
		{func() { a.Revision = 3 }, fail.Unsafe, "is at revision 3"},
		{func() { j.basis.ClusterID++ }, fail.Unsafe, "serves cluster"},
	} {
		c.falsify()
		_, err := j.commonHash(v)
		wantError(m.t, err, c.code, c.says)
	}
}

// TestLeaderLost is a regression test: a restore failed if the new cluster had no leader for a moment after
// it was verified.
func TestLeaderLost(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := newMasters(t)
	c := m.crew(m.begin())
	c.until(Prepare)
	for _, name := range m.names[1:] {
		m.check(m.hosts[name].Do(t.Context(), control.VerbStop, "etcd.service"))
	}
	restart := sync.OnceFunc(func() { m.each(control.VerbBegin) })
	c.runners["m1"].Say = func(line string) {
		if strings.Contains(line, "waiting for etcd") {
			restart()
		}
	}
	m.check(c.on(m.names, c.run))
}

// TestReadyGate: an API server counts once it is ready, and only with this machine's certificate.
func TestReadyGate(t *testing.T) {
	var asked atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n := asked.Add(1); n == 1 {
			w.WriteHeader(http.StatusForbidden) // as until it has loaded its RBAC roles
		} else if r.URL.Path != "/readyz" || n < 3 {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer server.Close()
	root, port := t.TempDir(), server.URL[strings.LastIndex(server.URL, ":")+1:]
	putAPIServer(t, root, "--tls-cert-file=/api.crt --secure-port="+port)
	await := func(certificate []byte, limit time.Duration) error {
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
		fixture.Put(t, root, "api.crt", string(text))
		j := &job{Task: &plan.Task{}, machine: host.Detect(root), pace: Pace{Ready: limit}}
		return j.awaitReady(t.Context(), j.controlPlane()[0])
	}
	wantError(t, await([]byte("of another master"), 0), fail.Failed, "not the one in /api.crt")
	if err := await(server.Certificate().Raw, time.Minute); err != nil || asked.Load() < 3 {
		t.Errorf("got %v after %d requests", err, asked.Load())
	}
}

func putAPIServer(t *testing.T, root, flags string) {
	t.Helper()
	fixture.Put(t, root, "etc/systemd/system/kube-apiserver.service",
		"[Service]\nExecStart=/usr/bin/kube-apiserver "+flags+"\n")
}
