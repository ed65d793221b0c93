package cli

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverRandomIncidents harms each master in a random way, kills `steward recover --ssh` at a random
// line of its progress, and types it again. The incidents follow each other on one cluster.
func TestRecoverRandomIncidents(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	rounds, err := strconv.Atoi(os.Getenv("STEWARD_LIVES"))
	if err != nil {
		rounds = 15
	}
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	d := newDesk(t, 3, machines.EtcdOptions{})
	for round := range rounds {
		d.write(d.c.Members[0])
		d.awaitStored(d.c.Members[0])
		harms := d.harm(random)
		lines := 5 + random.IntN(60)
		t.Logf("incident %d: %s; killed after %d lines", round, harms, lines)
		d.killAfter(lines, random.IntN(2) == 0)
		d.recovers(d.laptop, d.overSSH())
		d.wantWhole(d.c.Members...)
	}
}

// harm returns what it has done. Where a disk stays whole, the last writes are not in the store.
func (d *desk) harm(random *rand.Rand) string {
	harms := []struct {
		name    string
		isWhole bool
		do      func(*machines.Member)
	}{
		{"spared", true, func(*machines.Member) {}},
		{"stopped", true, func(m *machines.Member) { d.c.Stop(d.t, m) }},
		{"wiped", false, d.loseData},
		{"replaced", false, d.replaceMachine},
		{"damaged", false, func(m *machines.Member) {
			d.c.Stop(d.t, m)
			m.Must(d.t, "dd", "if=/dev/zero", "of="+m.DataDir+"/member/snap/db", "bs=4096", "count=2", "conv=notrunc")
		}},
	}
	drawn := []int{1 + random.IntN(len(harms)-1), random.IntN(len(harms)), random.IntN(len(harms))}
	random.Shuffle(len(drawn), func(i, j int) { drawn[i], drawn[j] = drawn[j], drawn[i] })
	for i, h := range drawn {
		if harms[h].isWhole {
			d.write(d.c.Members[i])
		}
	}
	d.c.WaitHealthy(d.t)
	var names []string
	for i, h := range drawn {
		harms[h].do(d.c.Members[i])
		names = append(names, fmt.Sprint(d.c.Members[i].Name, " ", harms[h].name))
	}
	return strings.Join(names, ", ")
}

// killAfter kills the command on the laptop, which ends the agents in order, or else the agents.
func (d *desk) killAfter(lines int, agents bool) {
	s := d.begins(d.laptop, d.overSSH())
	d.attend("the command has made progress", func() bool {
		return strings.Count(s.seen(), "\n") >= lines || len(s.done) > 0
	}, s)
	victims := []*machines.Machine{d.laptop}
	if agents {
		victims = d.n.Machines
	}
	for _, m := range victims {
		m.Script(d.t, "pkill -9 -f '^[^ ]*steward recover' || test $? = 1")
	}
	<-s.done
	d.t.Logf("%s, killed:\n%s", s.command, s.seen())
	for _, m := range d.n.Machines {
		lab.Eventually(d.t, time.Minute, "the agent on "+m.Name+" has ended", func() error {
			return m.Run(d.t.Context(), "sh", "-c", "! pgrep -f '^[^ ]*steward recover'").Err()
		})
	}
}
