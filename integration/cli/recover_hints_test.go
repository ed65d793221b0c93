package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// printed returns the command on a screen that a pattern matches.
func printed(t *testing.T, screen, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindString(screen)
	if found == "" {
		t.Fatalf("no command matches %s in:\n%s", pattern, screen)
	}
	return found
}

// asReader gives a command what the person at the desk has to read backups.
func (d *desk) asReader(m *machines.Machine, command string) string {
	m.WriteFile(d.t, "/dev/shm/identity", d.identity.String()+"\n", 0o600, "")
	return fmt.Sprintf("AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s STEWARD_IDENTITY=/dev/shm/identity %s",
		d.s3.Access, d.s3.Secret, command)
}

// TestRecoverLostFiles types the cure for files that an etcd has lost while it runs. The newest node kit
// lacks them too.
func TestRecoverLostFiles(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 2, machines.EtcdOptions{})
	m1, m2 := d.c.Members[0], d.c.Members[1]
	d.write(m1)
	cure := func() {
		t.Helper()
		screen := wantShell(t, m2.Machine, 4, "steward restore kit", "steward recover --yes 2>&1")
		m2.Script(t, d.asReader(m2.Machine, printed(t, screen, `steward restore kit [^;]+`))+" --yes\n"+
			printed(t, screen, `cp -p \S+ [^\s;]+`)+"\nrm -r kit; systemctl daemon-reload")
		wantShell(t, m2.Machine, 0, "is whole", "steward recover --yes")
	}
	m2.Script(t, "rm "+m2.Files.Peer.Key+"; steward backup kit")
	wantShell(t, m1.Machine, 4, "(?s)m1 does not reach etcd2.*on etcd2: steward recover", "steward recover --yes")
	cure()
	m2.Script(t, "rm /etc/systemd/system/etcd.service; systemctl daemon-reload")
	wantShell(t, m2.Machine, 3, "would not start again", "steward health")
	cure()
	d.wantWhole(m1, m2)
}

// TestRecoverWayBack goes back over ssh, and types the printed way forward. A rehearsal beside the data
// directory changes nothing.
func TestRecoverWayBack(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 2, machines.EtcdOptions{})
	m1 := d.c.Members[0]
	d.write(m1)
	before := d.awaitStored(m1)
	m1.Script(t, d.asReader(m1.Machine, fmt.Sprintf("steward restore data-dir --yes --data-dir %s-trial --name etcd1 "+
		"--initial-advertise-peer-urls %s --initial-cluster etcd1=%[2]s", m1.DataDir, m1.PeerURL)))
	d.write(m1)
	d.awaitStored(m1)
	wantShell(t, m1.Machine, 0, "is whole", "steward recover --yes")
	if all := m1.Run(t.Context(), "steward", "health").Stdout; strings.Contains(all, "began-empty") {
		t.Errorf("the rehearsal counts as earlier data:\n%s", all)
	}

	listed := m1.Must(t, "steward", "backup", "list", "-o", "json")
	timeline := regexp.MustCompile(`"timeline": "([^"]+)"`).FindStringSubmatch(listed)[1]
	back := fmt.Sprint(" --to-revision ", before, " --timeline ")
	wantShell(t, m1.Machine, 4, "timeline", "steward recover --dry-run"+back+"00000000000000aa-1")
	screen := d.recovers(d.laptop, d.overSSH()+back+timeline)
	d.recovers(d.laptop, printed(t, screen, printedWayBack))
	d.wantWhole(d.c.Members...)
}
