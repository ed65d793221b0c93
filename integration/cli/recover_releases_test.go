package cli

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverBetweenReleases has the previous release on the laptop, on all masters, or on some of them.
func TestRecoverBetweenReleases(t *testing.T) {
	lab.Soak(t)
	for name, older := range map[string][]int{"laptop": {3}, "masters": {0, 1, 2}, "some masters": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			d := newDesk(t, 3, machines.EtcdOptions{})
			m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
			all := []*machines.Machine{m1.Machine, m2.Machine, m3.Machine, d.laptop}
			downgrade := func() {
				for _, i := range older {
					d.installVersion(all[i], true)
				}
			}
			downgrade()
			d.write(m1)
			screen := strings.Join(strings.Fields(d.recovers(d.laptop, d.overSSH())), " ")
			if strings.Contains(screen, "NOT CHECKED the control plane") {
				t.Errorf("both releases check the control plane, but the screen says: %s", screen)
			}

			d.loseData(m3)
			d.write(m1)
			d.recovers(d.laptop, d.overSSH())
			d.wantWhole(m1, m2, m3)

			good, written := d.awaitStored(m1), d.written
			d.write(m1)
			d.awaitStored(m1)
			d.written = written
			d.recovers(d.laptop, fmt.Sprint(d.overSSH(), " --to-revision ", good))
			d.wantWhole(m1, m2, m3)

			d.write(m1)
			d.awaitStored(m1)
			d.replaceMachine(m2)
			downgrade()
			d.loseData(m3)
			d.recovers(d.laptop, d.overSSH())
			d.wantWhole(m1, m2, m3)
		})
	}
}
