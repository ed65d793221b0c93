package cli

import (
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverPastOtherKey loses all data while the newest snapshot is encrypted to another key.
func TestRecoverPastOtherKey(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{})
	m1 := d.c.Members[0]
	d.write(m1)
	m1.Script(t, `cd /root; umask 077
		sed "s/age1[a-z0-9]*/$(steward identity new other.txt)/" /etc/steward/steward.yaml >other.yaml
		steward backup create --config other.yaml`)
	d.write(m1)
	d.awaitStored(m1)
	for _, m := range d.c.Members {
		d.loseData(m)
	}
	if screen := d.recovers(d.laptop, d.overSSH()); !strings.Contains(strings.Join(strings.Fields(screen), " "), "is passed over") {
		t.Errorf("the screen does not name the snapshot that was passed over: %s", screen)
	}
	d.wantWhole(d.c.Members...)
}
