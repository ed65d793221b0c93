package cli

import (
	"errors"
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

// TestRecoverRandomIncidents plays the incidents in a random order, kills `steward recover --ssh` at a random
// line of its progress, and types it again. They follow each other on one cluster.
func TestRecoverRandomIncidents(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	rounds, err := strconv.Atoi(os.Getenv("STEWARD_LIVES"))
	if err != nil {
		rounds = 15
	}
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	d := newDesk(t, 3, machines.EtcdOptions{})
	order := random.Perm(len(incidents))
	for round := range rounds {
		d.right = nil
		d.write(d.c.Members[0])
		d.awaitStored(d.c.Members[0])
		what, odd := incidents[order[round%len(order)]], d.c.Members[random.IntN(3)]
		lines := 5 + random.IntN(45)
		t.Logf("incident %d: %s, %s; killed after %d lines", round, what.name, odd.Name, lines)
		stray := what.happen(d, random, odd)
		d.killAfter(lines, random.IntN(2) == 0)
		d.recovers(d.laptop, d.overSSH())
		d.wantWhole(d.c.Members...)
		d.wantKept(odd, stray)
		if t.Failed() {
			return
		}
	}
}

// wantKept wants the key of another history in a renamed directory that health names. Without such a
// key, it checks nothing.
func (d *desk) wantKept(m *machines.Member, key string) {
	if key == "" {
		return
	}
	files := m.Script(d.t, fmt.Sprintf("grep -rlF %s %s.bak-*", key, m.DataDir))
	dir, _, _ := strings.Cut(files, "/member/")
	if !strings.Contains(m.Script(d.t, "steward health || :"), dir) {
		d.t.Errorf("health does not name %s", dir)
	}
}

// killAfter kills the command on the laptop, which ends the agents in order, or else the agents.
func (d *desk) killAfter(lines int, agents bool) {
	s := d.begins(d.laptop, d.overSSH())
	d.attend("the command has made progress", func() bool {
		return strings.Count(s.seen(), "\n") >= lines || len(s.done) > 0
	}, s)
	if agents {
		d.kill(s, d.n.Machines...)
	} else {
		d.kill(s, d.laptop)
	}
}

// kill returns once the command and all its agents have ended.
func (d *desk) kill(s *sitting, on ...*machines.Machine) {
	for _, m := range on {
		m.Script(d.t, "pkill -9 -f '^[^ ]*steward recover' || test $? = 1")
	}
	d.attend("the command ends", func() bool { return len(s.done) > 0 }, s) // it may be at a question
	<-s.done
	d.t.Logf("%s, killed:\n%s", s.command, s.seen())
	for _, m := range d.n.Machines {
		lab.Eventually(d.t, time.Minute, "the agent on "+m.Name+" has ended", func() error {
			if m.Run(d.t.Context(), "pgrep", "-f", "^[^ ]*steward recover").Stdout != "" {
				return errors.New("it still runs")
			}
			return nil
		})
	}
}
