package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestMachinesDryRun checks that --dry-run --yes changes no file and no unit of a master, and not the store.
func TestMachinesDryRun(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 1, 1, machines.EtcdOptions{})
	m := f.c.Members[0]
	placeCAKey(f, m)
	m.WriteFile(t, ordealIdentity, f.identity.String()+"\n", 0o600, "")
	f.run(0, m.Machine, "backup", "create")
	f.run(0, m.Machine, "tls", "csr", "/root/requests")
	f.run(0, m.Machine, "tls", "issue", "--csr", "/root/requests")
	f.run(0, m.Machine, "tls", "init", "/root/next", "--no-encryption")
	try := func(lines []string, skipped string) {
		state := func() []string {
			stored, err := FileFacts(f.s3.Dir)
			if err != nil {
				t.Fatal(err)
			}
			local := m.Must(t, "sh", "-c", `systemctl show -p MainPID etcd stewardd
				find /etc /root /var/lib/etcd* /var/lib/steward* /var/cache/steward ! -type d ! -path "$0" \
					-printf '%p %i %C@\n' | sort`, skipped)
			return append(stored, strings.Split(local, "\n")...)
		}
		before := state()
		for _, line := range lines {
			args := append(strings.Fields(line), "--dry-run", "--yes")
			r := m.Run(t.Context(),
				append([]string{"env", "STEWARD_IDENTITY=" + ordealIdentity}, stewardArgs(args...)...)...)
			t.Logf("steward %s\n%s%s", line, r.Stdout, r.Stderr)
			after := state()
			if diff := cmp.Diff(before, after); diff != "" || r.Code != 0 {
				t.Errorf("steward %s: exit code %d, changes:\n%s", line, r.Code, diff)
			}
			before = after
		}
	}
	try(DryRunsOnMaster, m.DataDir+"/member/*")

	m.Must(t, "systemctl", "stop", "etcd")
	expired := f.c.CA.Issue(t, m.Name, time.Now().Add(-time.Minute))
	m.Install(t, expired.Cert, m.Files.Client.Cert)
	m.Install(t, expired.Key, m.Files.Client.Key)
	m.Must(t, "chmod", "600", m.Files.Client.Key)
	try(DryRunsWithoutEtcd, "")

	// A plan stores the snapshot as a backup, which needs recipients.
	m.Must(t, "sed", "-i", "/^encryption:/d", "/etc/steward/steward.yaml")
	for _, flag := range []string{"--dry-run", "--yes"} {
		wantShell(t, m.Machine, 4, "no encryption recipients", "steward restore survivor --plan --force test "+flag)
	}
}

// occupy lets another program listen at an address, until free is called.
func occupy(t *testing.T, m *machines.Machine, address string) (free func()) {
	t.Helper()
	unit := "squatter-" + address
	m.Must(t, "systemd-run", "--unit", unit, "--socket-property", "ListenStream="+address, "sleep", "inf")
	return func() { // in this order, since each connection starts the service
		m.Must(t, "systemctl", "stop", unit+".socket")
		m.Must(t, "systemctl", "stop", unit+".s*")
	}
}

// TestDryRunRefusesLikeFirstStep adds a member on a machine that has one obstacle after another.
func TestDryRunRefusesLikeFirstStep(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 2, 1, machines.EtcdOptions{})
	first, mem := f.c.Members[0], f.prepare("m2")
	add := []string{"member", "add", mem.MemberName, mem.PeerURL, "--endpoints", first.Endpoint}
	try := func(code int, m *machines.Machine, want string, flags ...string) machines.Result {
		t.Helper()
		r := f.run(code, m, slices.Concat(add, flags)...)
		if !strings.Contains(r.Stderr, want) {
			t.Errorf("%s does not say %q", flags, want)
		}
		return r
	}
	free := occupy(t, mem.Machine, "127.0.0.1:2379") // which it does not advertise
	try(4, mem.Machine, "port in use", "--dry-run")
	free()
	mem.Must(t, "mkdir", "-p", mem.DataDir+"/member")
	mem.WriteFile(t, mem.DataDir+"/member/precious", "", 0o600, "")
	try(4, mem.Machine, "is not empty", "--dry-run")
	try(0, mem.Machine, "", "--dry-run", "--set-aside")
	try(0, first.Machine, "not checked: the machine of "+mem.MemberName, "--dry-run")
	id := memberPlan.FindString(try(4, mem.Machine, "is not empty", "--yes").Stderr)

	// That plan stays open, and is in the way of any other.
	for _, flag := range []string{"--dry-run", "--yes"} {
		r := f.run(4, first.Machine, "member", "upgrade", "plan", "--to", "3.7.9", "--force", "it is alone", flag)
		if !strings.Contains(r.Stderr, id) {
			t.Errorf("%s does not name plan %s", flag, id)
		}
	}
	try(4, mem.Machine, "is not empty", "--dry-run") // it would be resumed
}
