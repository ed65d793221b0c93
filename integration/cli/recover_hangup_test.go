package cli

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverLosesItsTerminal hangs up on `steward recover --ssh` and its ssh in the middle of a restore.
func TestRecoverLosesItsTerminal(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 1, machines.EtcdOptions{})
	m := d.c.Members[0]
	d.write(m)
	before, kept := d.awaitStored(m), d.written
	d.write(m)
	d.awaitStored(m)
	d.written = kept
	command := fmt.Sprint(d.overSSH(), " --to-revision ", before)
	s := d.begins(d.laptop, "exec setsid -w bash -c 'echo $$ >/root/pid; exec "+command+"'")
	d.attend("etcd is stopped", func() bool { return strings.Contains(s.seen(), "stopping etcd and") }, s)
	d.laptop.Script(t, "kill -s HUP -- -$(cat /root/pid)")
	if code, _ := d.outcome(s); code != 130 {
		t.Errorf("exit code %d", code)
	}
	m.Script(t, "while grep -qs 'recover-agen[t]' /proc/*/cmdline; do sleep 0.1; done")
	status := m.Script(t, "steward restore status -o json || :")
	if !strings.Contains(status, `"phase": "open"`) || strings.Contains(status, "failed") {
		t.Errorf("want an open plan without a failure: %s", status)
	}
	wantShell(t, m.Machine, 0, "^$", "find /var -name 'steward-scratch-*' -o -name '*.partial'")
	d.recovers(d.laptop, command)
	d.wantWhole(m)
}
