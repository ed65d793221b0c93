package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership/rolling"
)

// No test here is parallel: a program cannot start while the child of another test has it open for writing.

// binary returns a copy, since other users may be able to change the checkout.
func binary(t *testing.T, version string) Source {
	file := filepath.Join(t.TempDir(), "etcd")
	must(t, os.WriteFile(file, programOf(t, version), 0o700))
	return Source{Binary: file}
}

func (m *masters) walk(versions ...string) {
	_, err := m.client().Put(m.t.Context(), "key", "value")
	must(m.t, err)
	for _, version := range versions {
		m.open(version)
		m.runAll(binary(m.t, version))
		m.checkRunning(len(m.hosts), version)
	}
	got, err := m.client().Get(m.t.Context(), "key")
	if err != nil || got.Count != 1 {
		m.t.Errorf("the key is lost: %v", err)
	}
}

func TestOnlyMember(t *testing.T) {
	newMasters(t, 1, "3.5").walk("3.6")
}

func TestWayOfEachSize(t *testing.T) {
	lab.Soak(t)
	for count := 1; count <= 3; count++ {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			newMasters(t, count, "3.5").walk("3.6", "3.7", "3.6", "3.5")
		})
	}
}

// The cases share a cluster, and its first member. Each leaves it with 3.5.
func TestSetbacks(t *testing.T) {
	m := newMasters(t, 3, "3.5")
	m.open("3.6")
	m.checkStrangers()
	m.checkWayBackWaits()
	m.checkInterruptedWayBack()
}

// A command that etcd does not answer must not take the member for broken, and restart it.
func (m *masters) checkStrangers() {
	t, first := m.t, m.order[0]
	pid, source := m.hosts[first].PID(), binary(t, "3.6")
	for _, user := range [][2]string{{"", ""}, {"root", "wrong"}, {"app", password}} {
		p := m.join(first, source,
			func(s *Site) { s.Access.Username, s.Access.Password = user[0], user[1] })
		wantError(t, p.perform(t.Context(), ActionCheck, false), fail.Unsafe, "--user root")
		must(t, p.saveRecord(true))
		wantError(t, p.perform(t.Context(), ActionRestart, true), fail.Unsafe, "--user root")
	}
	p := m.join(first, Source{})
	p.access.Endpoints = []string{"http://" + lab.FreeAddr(t)}
	if _, err := (&job{Part: p}).survey(t.Context(), probe.Options{}); !errors.Is(err, rolling.ErrUnseen) {
		t.Errorf("without any answer: %v", err)
	}
	if m.hosts[first].PID() != pid {
		t.Fatal("the member has restarted")
	}
}

// A package was installed, but etcd not restarted. The command that reverts it may restart etcd.
func (m *masters) checkWayBackWaits() {
	t, first, dir := m.t, m.order[0], m.t.TempDir()
	fixture.Put(t, dir, "install", fmt.Sprintf("touch ran; install %q %q", lab.Tool(t, "etcd-3.5"),
		m.hosts[first].Etcd))
	must(t, m.join(first, Source{Command: "sh install", Dir: dir}).saveRecord(true))
	m.install(first, programOf(t, "3.6"))
	m.control(m.order[1], control.VerbStop)
	m.said.Clear()
	p, ended := m.join(first, Source{}), make(chan error, 1)
	go func() { ended <- p.perform(t.Context(), ActionRestart, true) }()
	ran := func() bool {
		_, err := os.Stat(filepath.Join(dir, "ran"))
		return err == nil
	}
	lab.Eventually(t, time.Minute, "the wait", func() error {
		if !ran() && !m.hasSaid(first+": waiting to restart") {
			return errors.New("not yet")
		}
		return nil
	})
	early := ran()
	m.control(m.order[1], control.VerbBegin)
	if err := <-ended; err != nil || early || !ran() {
		t.Fatalf("%v; the command ran: %t, while a member was down: %t", err, ran(), early)
	}
}

func (m *masters) checkInterruptedWayBack() {
	t, first := m.t, m.order[0]
	rollback := m.join(first, Source{}) // waits for a confirmation meanwhile
	p := m.join(first, binary(t, "3.6"))
	must(t, p.perform(t.Context(), ActionRestart, false))
	m.checkRunning(1, "3.6")

	must(t, restoreProgram(m.hosts[first].Etcd, m.plan.ID))
	wantError(t, p.perform(t.Context(), ActionVerify, false), fail.Unsafe, "has etcd 3.5")
	must(t, p.perform(t.Context(), ActionRestart, false))
	if _, v, err := control.ProgramVersion(t.Context(), m.hosts[first].Etcd); err != nil || v.Minor != 6 {
		t.Fatalf("the step is done, but the program is etcd %v: %v", v, err)
	}

	must(t, rollback.perform(t.Context(), ActionRestart, true))
	m.checkRunning(3, "3.5")
}

// 3.5.1 is within --to 3.5.
func TestInstalledReleaseIsJudged(t *testing.T) {
	m := newMasters(t, 1, "3.6")
	m.open("3.5")
	_, v, err := control.ProgramVersion(t.Context(), binary(t, "3.5").Binary)
	must(t, err)
	m.install("m1", bytes.ReplaceAll(programOf(t, "3.5"), []byte(v.String()), []byte("3.5.01")))
	wantError(t, m.join("m1", Source{}).perform(t.Context(), ActionRestart, false), fail.Unsafe, "13766")
}

// The other member has no quorum meanwhile, and so cannot check a password.
func TestWayBackOfTwo(t *testing.T) {
	lab.Soak(t)
	m := newMasters(t, 2, "3.5")
	m.open("3.6")
	h := m.hosts[m.order[0]]
	s := Source{Dir: h.Root, Command: fmt.Sprintf(`case $%s in
3.6) install %q usr/bin/etcd; echo ETCD_HEARTBEAT_INTERVAL=9999 >>etc/etcd.env;;
*) install %q usr/bin/etcd; sed -i /HEARTBEAT/d etc/etcd.env;;
esac`, VersionVariable, lab.Tool(t, "etcd-3.6"), lab.Tool(t, "etcd-3.5"))}
	wantError(t, m.join(m.order[0], s).perform(t.Context(), ActionRestart, false), fail.Failed, " again")
	m.checkRunning(2, "3.5")
	m.runAll(binary(t, "3.6"))
	m.checkRunning(2, "3.6")
}

// The only member raises the cluster version as soon as it starts.
func TestWayOfAnOnlyMemberThatDies(t *testing.T) {
	lab.Soak(t)
	m := newMasters(t, 1, "3.5")
	m.open("3.6")
	p := m.join("m1", binary(t, "3.6"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for j := (&job{Part: p}); j.serves(ctx, p.basis.To) != nil && ctx.Err() == nil; {
			time.Sleep(poll / 4)
		}
		if wait.Sleep(ctx, settle/2) == nil && m.hosts["m1"].PID() != 0 {
			_ = syscall.Kill(m.hosts["m1"].PID(), syscall.SIGKILL)
		}
	}()
	err := p.perform(ctx, ActionRestart, false)
	if err == nil || !strings.Contains(err.Error(), "keeps etcd 3.6") {
		t.Fatalf("got %v", err)
	}
	must(t, m.join("m1", Source{}).perform(ctx, ActionRestart, false))
	m.checkRunning(1, "3.6")
}
