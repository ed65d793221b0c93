package cli

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverWithoutLock has a store that ignores conditions. What needs several machines is refused, also in
// a dry run. One wiped member comes back, and so do all three.
func TestRecoverWithoutLock(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newDeskWithoutLock(t, 3, machines.EtcdOptions{})
	m1, m3 := d.c.Members[0], d.c.Members[2]
	d.write(m1)
	rewind := fmt.Sprintf("%s --to-revision %d", d.overSSH(), d.awaitStored(m1))
	refused := func(m *machines.Machine, command, want string) {
		t.Helper()
		for _, flag := range []string{" --dry-run", ""} {
			code, screen := d.outcome(d.begins(m, command+flag))
			if code != 4 || !strings.Contains(strings.Join(strings.Fields(screen), " "), want) {
				t.Errorf("%s%s: exit code %d, want 4 and %q", command, flag, code, want)
			}
		}
	}
	refused(d.laptop, rewind, "cannot restore several masters")

	d.loseData(m3)
	d.c.WaitHealthy(t, d.c.Members[:2]...)
	refused(m1.Machine, "steward member replace etcd3", "type it on that machine: steward member replace etcd3")
	d.recovers(m3.Machine, "steward recover")
	d.wantWhole(d.c.Members...)

	d.write(m1)
	d.awaitStored(m1)
	for _, m := range d.c.Members {
		d.loseData(m)
	}
	d.recovers(d.laptop, d.overSSH())
	d.wantWhole(d.c.Members...)
}
