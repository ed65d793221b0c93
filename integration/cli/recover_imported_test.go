package cli

import (
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverImportedFile takes hardened masters back to a file of a cron job, beginning with its date.
func TestRecoverImportedFile(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{})
	m1 := d.c.Members[0]
	d.write(m1)
	kept := d.written
	m1.Install(t, lab.Tool(t, "etcdctl"), "/usr/local/bin/etcdctl")
	m1.Must(t, "mkdir", "/root/cron")
	m1.Must(t, "etcdctl", "--endpoints", m1.Endpoint, "--cacert", "/etc/ssl/etcd/ssl/ca.pem",
		"--cert", "/etc/ssl/etcd/ssl/admin-m1.pem", "--key", "/etc/ssl/etcd/ssl/admin-m1-key.pem",
		"snapshot", "save", "/root/cron/etcd-2025-06-01.db")
	d.write(m1)
	d.written = kept
	wantShell(t, m1.Machine, 0, "Imported: +1 file", "steward backup create --from-dir /root/cron")

	const date = " --to-time 2025-06-02"
	advised := regexp.MustCompile(`imported file of 2025-06-01[^;]*steward recover --id (\w{26})`)
	id := ""
	for _, typed := range []struct {
		on      *machines.Machine
		command string
	}{{m1.Machine, "steward recover"}, {d.laptop, d.overSSH()}} {
		code, screen := d.outcome(d.begins(typed.on, typed.command+date))
		found := advised.FindStringSubmatch(strings.Join(strings.Fields(screen), " "))
		if code != 4 || found == nil || strings.Contains(screen, "to continue") {
			t.Fatalf("%s: exit code %d, want 4 and only the file's ID as the way on", typed.command, code)
		}
		id = found[1]
	}
	if strings.Contains(d.recovers(d.laptop, d.overSSH()+" --id "+id), "another cluster") {
		t.Error("the cluster's own file is called foreign")
	}
	d.wantWhole(d.c.Members...)
}
