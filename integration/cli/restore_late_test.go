package cli

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// mishaps are restores of three masters that do not go by the runbook.
type mishaps struct {
	*fleet
	m1, m2, m3 *machines.Machine
}

// TestMachinesMishaps types the commands for a master that is down, for a store that fails, and for a single
// master that grows to three again.
func TestMachinesMishaps(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	all := newFleet(t, 3, 3, machines.EtcdOptions{})
	f := mishaps{all, all.n.Machines[0], all.n.Machines[1], all.n.Machines[2]}
	f.putKey("good")
	f.run(0, f.m1, "backup", "create")
	f.m1.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	for _, restore := range []func(){f.lateMaster, f.lostStore, f.singleToThree} {
		f.putKey("bad")
		restore()
		wantValue(t, f.c, "good")
	}
	for _, m := range f.n.Machines {
		if left := m.Must(t, "find", defaultState, "-name", "one-time-identity"); left != "" {
			t.Errorf("%s has kept %s", m.Name, left)
		}
	}
}

func (f mishaps) putKey(value string) {
	f.t.Helper()
	if _, err := f.c.Client(f.t).Put(f.t.Context(), "key", value); err != nil {
		f.t.Fatal(err)
	}
}

// printed waits until a command has printed what matches.
func (f mishaps) printed(p *machines.Process, pattern string) (found []string) {
	f.t.Helper()
	lab.Eventually(f.t, 3*time.Minute, "the output has "+pattern, func() error {
		if found = regexp.MustCompile(pattern).FindStringSubmatch(p.Tail(64 << 10)); found == nil {
			return errors.New(p.Tail(8 << 10))
		}
		return nil
	})
	return found
}

// open makes a plan on m1, and leaves its code in a file on the others.
func (f mishaps) open() *machines.Process {
	f.t.Helper()
	p := f.m1.Exec(f.t, stewardArgs("restore", "plan", "--members", f.c.InitialCluster(), "--identity",
		"/root/identity.txt", "--yes")...)
	code := f.printed(p, restoreCode.String())[1]
	for _, m := range f.n.Machines[1:] {
		m.WriteFile(f.t, "/root/code", code, 0o600, "")
	}
	return p
}

func (f mishaps) join(m *machines.Machine, args ...string) *machines.Process {
	f.t.Helper()
	return m.Exec(f.t, stewardArgs(append([]string{"restore", "run", "--yes"}, args...)...)...)
}

func (f mishaps) says(r machines.Result, want string) {
	f.t.Helper()
	if !strings.Contains(r.Stdout+r.Stderr, want) {
		f.t.Errorf("the output lacks %q", want)
	}
}

func (f mishaps) lateMaster() {
	f.m3.Systemctl(f.t, "stop", "etcd")
	first := f.open()
	second := f.join(f.m2, "--code-file", "/root/code")
	f.printed(first, `for etcd3 \(not started yet: steward restore run\)`)
	f.says(f.run(0, f.m1, "restore", "status"), "time left:")
	f.says(f.run(2, f.m1, "restore", "run", "--without", "etdc3", "--yes"), "etcd1, etcd2, etcd3")
	f.says(f.run(2, f.m1, "restore", "run", "--to-time", "-5m", "--yes"), "needs --single")
	f.says(f.run(4, f.m1, "restore", "run", "--without", "etcd2,etcd3", "--yes"), "needs 2 of its 3")
	f.run(0, f.m1, "restore", "run", "--without", "etcd3", "--yes")
	f.end(first)
	f.end(second)
	f.printed(first, `(?s)On etcd3, when it is back.*remove the old data`)
	f.m3.Systemctl(f.t, "start", "--no-block", "etcd") // with its old data
	f.says(f.run(2, f.m3, "restore", "run", "--code-file", "/root/code", "--yes"), "--identity FILE")
	f.m3.WriteFile(f.t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	f.run(0, f.m3, "restore", "run", "--identity", "/root/identity.txt", "--yes")
	f.says(f.run(0, f.m3, "restore", "run", "--yes"), "for another restore")
}

// lostStore loses the store and all three commands while the masters are being fenced.
func (f mishaps) lostStore() {
	f.m3.WriteFile(f.t, "/etc/systemd/system/etcd.service.d/slow.conf",
		"[Service]\nTimeoutStopSec=infinity\n"+
			"ExecStopPost=/bin/sh -c 'until [ -e /run/go ]; do sleep 0.1; done'\n", 0o644, "")
	f.m3.Systemctl(f.t, "daemon-reload")
	running := []*machines.Process{
		f.open(), f.join(f.m2, "--code-file", "/root/code"), f.join(f.m3, "--code-file", "/root/code"),
	}
	for _, p := range running {
		f.printed(p, "stopping etcd")
	}
	for _, p := range running {
		p.Kill()
		<-p.Done()
	}
	f.s3.Kill()
	f.m3.Must(f.t, "touch", "/run/go")
	f.says(f.run(1, f.m2, "restore", "run", "--yes"), "on every master: steward restore run --offline")
	onAll := func(args ...string) {
		all := []*machines.Process{f.join(f.m1, args...), f.join(f.m2, args...), f.join(f.m3, args...)}
		for _, p := range all {
			f.end(p)
		}
	}
	onAll("--offline")
	wantValue(f.t, f.c, "good")
	f.s3.Restart()
	f.says(f.run(4, f.m2, "restore", "rollback", "--yes"), "can only go forward")
	onAll()
	f.says(f.run(3, f.m2, "restore", "run", "--offline", "--yes"), "no restore is in progress")
}

func (f mishaps) singleToThree() {
	for _, m := range f.n.Machines[1:] {
		m.Systemctl(f.t, "disable", "--now", "etcd")
	}
	p := f.join(f.m1, "--single", "--then-grow", "--gone", "etcd2,etcd3", "--identity", "/root/identity.txt")
	for _, m := range f.c.Members[1:] {
		text := f.printed(p, `(?s)adding `+m.MemberName+`;.*?`+printedCode.String())[0]
		id, _ := learnCode(text)
		f.run(0, m.Machine, "member", "join", id, "--set-aside", "--yes")
	}
	f.end(p)
	f.want(f.c.Client(f.t), "etcd1", "etcd2", "etcd3")
}
