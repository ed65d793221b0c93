package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestMachinesKit brings a master back of which nothing is left but its programs, not even etcd's user: two
// commands restore its kit and its data. TestRunbook does so for static pods. Then the master moves.
func TestMachinesKit(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 2, 1, machines.EtcdOptions{})
	m, identity := f.c.Members[0], "/root/identity.txt"
	m.WriteFile(t, identity, f.identity.String()+"\n", 0o600, "")
	const secret = "/registry/secrets/default/a" // an API server would have encrypted it
	if _, err := f.c.Client(t).Put(t.Context(), secret, "k8s:enc:aescbc:v1:key1:..."); err != nil {
		t.Fatal(err)
	}
	f.storeFirstKit(m)
	f.run(0, m.Machine, "backup", "create")
	if r := f.run(0, m.Machine, "backup", "kit"); !strings.Contains(r.Stdout, "unchanged since") {
		t.Errorf("root sees another kit than the unit, which is not root: %s",
			m.Journal(t, "steward-kit.service"))
	}
	f.verifySays(m, "key1 of aescbc, which the kit does not have")
	r := f.run(3, m.Machine, "restore", "kit", "--check", "--identity", identity)
	if !strings.Contains(r.Stdout, "key1 of aescbc, which the kit does not have") {
		t.Errorf("the missing key of a Secret is not found: %s", r.Stdout)
	}
	r = f.run(4, m.Machine, "restore", "kit", "--identity", identity, "--yes")
	if !strings.Contains(r.Stderr, "this machine is a member") {
		t.Errorf("a member is refused for another reason: %s", r.Stderr)
	}
	const owners = "find /etc/ssl/etcd /etc/etcd.env /etc/systemd/system/etcd.service " +
		"-printf '%p %u:%g %m\\n'"
	before := m.Must(t, "sh", "-c", owners)

	f.c.Stop(t, m)
	m.Script(t, `rm -rf /etc/ssl/etcd /etc/etcd* /var/lib/etcd /etc/systemd/system/etcd.service
		rm -f /etc/systemd/system/*.wants/etcd.service
		userdel etcd
		systemctl daemon-reload`)
	f.run(0, m.Machine, "restore", "kit", "--identity", identity, "--yes")
	if after := m.Must(t, "sh", "-c", owners); after != before {
		t.Errorf("the files are\n%s\nwant\n%s", after, before)
	}
	if start := m.Run(t.Context(), "systemctl", "start", "etcd"); start.Code == 0 {
		t.Error("etcd starts without data")
	}
	f.run(0, m.Machine, "restore", "plan", "--identity", identity, "--yes")
	f.c.WaitHealthy(t)
	m.Reboot(t)
	f.c.WaitHealthy(t)
	got, err := f.c.Client(t).Get(t.Context(), secret)
	if err != nil || got.Count != 1 {
		t.Errorf("the restored key: %v, %v", got, err)
	}
	if _, err := f.c.Client(t).Put(t.Context(), secret, "its old value stays in the history"); err != nil {
		t.Fatal(err)
	}
	f.run(0, m.Machine, "backup", "create")
	f.verifySays(m, "node kit of m1: restores an empty machine")
	f.moveWithRequests(m, f.n.Machines[1])
}

// storeFirstKit stores a kit as the timer does, which ends a finding of health.
func (f *fleet) storeFirstKit(m *machines.Member) {
	f.t.Helper()
	lacksKit := func() bool {
		r := f.run(3, m.Machine, "health", "--timeout=1m", "-o", "json")
		return strings.Contains(r.Stdout, "kit-none")
	}
	before := lacksKit()
	m.Script(f.t, "chgrp steward /etc/steward/steward.yaml; systemctl start steward-kit.service")
	if after := lacksKit(); !before || after {
		f.t.Errorf("health reports a missing kit: %t without one, %t with one", before, after)
	}
}

func (f *fleet) verifySays(m *machines.Member, want string) {
	f.t.Helper()
	if r := f.run(0, m.Machine, "backup", "verify", siteIdentity); !strings.Contains(r.Stdout, want) {
		f.t.Errorf("backup verify does not say %q: %s", want, r.Stdout)
	}
}

// TestMachinesKitReplace gives a lost master its kit, and takes it back into the living cluster with the
// command that `restore kit` prints. Only `make soak` runs it: a member counts as dead after a minute.
func TestMachinesKitReplace(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{})
	m1, lost := f.n.Machines[0], f.c.Members[2]
	lost.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	f.run(0, lost.Machine, "backup", "kit")
	f.c.Stop(t, lost)
	lost.Script(t, `rm -rf /etc/ssl/etcd /etc/etcd* /var/lib/etcd /etc/systemd/system/etcd.service
		rm -f /etc/systemd/system/*.wants/etcd.service
		systemctl daemon-reload`)
	r := f.run(0, lost.Machine, "restore", "kit", "--identity", "/root/identity.txt", "--yes")
	if !strings.Contains(r.Stdout, "steward member replace "+lost.MemberName+"\n") {
		t.Errorf("the next command is missing: %s", r.Stdout)
	}
	f.bring(m1, lost, "member", "replace", lost.MemberName)
	lost.Reboot(t)
	f.c.WaitHealthy(t)
}

// TestMachinesKitJoin empties a master again and again, and brings it back without `restore kit`. Its kit
// names no other member, like that of kubeadm's first master.
func TestMachinesKitJoin(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{})
	m1, lost := f.n.Machines[0], f.c.Members[2]
	lost.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	lost.Script(t, "sed -i 's,^ETCD_INITIAL_CLUSTER=.*,ETCD_INITIAL_CLUSTER="+lost.MemberName+"="+lost.PeerURL+
		",' /etc/etcd.env")
	f.run(0, lost.Machine, "backup", "kit")
	f.run(0, lost.Machine, "backup", "create")
	empty := func() {
		f.c.Stop(t, lost)
		lost.Script(t, `rm -rf /etc/ssl/etcd /etc/etcd* /var/lib/etcd /etc/systemd/system/etcd.service*
			rm -f /etc/systemd/system/*.wants/etcd.service
			systemctl daemon-reload`)
		f.c.WaitHealthy(t, f.c.Members[:2]...)
	}
	returns := func(args ...string) {
		r := f.run(0, lost.Machine, append(args, siteIdentity, "--yes")...)
		mishaps{fleet: f}.says(r, "restored the node kit")
	}

	empty()
	mishaps{fleet: f}.says(f.run(4, lost.Machine, "member", "replace", lost.MemberName, "--dry-run"), "without its node kit")
	returns("member", "replace", lost.MemberName)
	f.c.WaitHealthy(t)

	empty()
	f.run(0, m1, "member", "remove", lost.MemberName, "--yes")
	op, id := f.begin(m1, "member", "add", lost.MemberName, lost.PeerURL)
	returns("member", "join", id)
	f.end(op)
	f.c.WaitHealthy(t)

	if !lab.Soaking() {
		return
	}
	empty()
	f.run(0, m1, "member", "remove", lost.MemberName, "--yes")
	// Only m1's backup names the other members.
	r := f.run(1, lost.Machine, "member", "add", lost.MemberName, lost.PeerURL, siteIdentity, "--yes")
	mishaps{fleet: f}.says(r, "with --endpoints")
	var shown struct {
		Key string `json:"public_key"`
	}
	err := json.Unmarshal([]byte(f.run(0, m1, "config", "show", "-o", "json").Stdout), &shown)
	if err != nil {
		t.Fatal(err)
	}
	empty()
	returns("member", "add", lost.MemberName, lost.PeerURL, "--trust", shown.Key)
	f.c.WaitHealthy(t)
}
