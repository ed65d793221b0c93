package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/provider"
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

// TestHealWithoutLock lets a pause, an open plan and a break stop the healing, one after the other.
func TestHealWithoutLock(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDeskWithoutLock(t, 3, machines.EtcdOptions{PlainHTTP: true})
	m1, m3 := d.c.Members[0], d.c.Members[2]
	turnHealingOn(t, m3.Machine)
	d.write(m1)
	m3.Systemctl(t, "stop", "steward-heal")
	d.loseData(m3)
	d.c.Start(t, m3)
	d.c.WaitHealthy(t, d.c.Members[:2]...)
	const dryRun = "steward member heal --dry-run"

	m1.Must(t, "steward", "pause", "--for", "1h", "maintenance")
	wantShell(t, m3.Machine, 4, "jobs are paused", dryRun)
	m1.Must(t, "steward", "pause", "--end")

	d.front.Use(provider.Profile{}) // a plan for several machines needs the lock to be opened
	m1.Script(t, "steward member replace etcd3 --no-wait --yes")
	d.front.Use(provider.GCS())
	plan := regexp.MustCompile(`Plan (\S+) is open`).FindStringSubmatch(wantShell(t, m3.Machine, 4, "is open", dryRun))
	m1.Must(t, "steward", "plan", "rollback", plan[1], "--yes")

	m1.Script(t, "systemd-run -u stray etcd --data-dir /root/stray --listen-peer-urls http://127.0.0.1:3380 "+
		"--listen-client-urls http://127.0.0.1:3379 --advertise-client-urls http://127.0.0.1:3379; "+
		"until steward backup create --adopt --yes --endpoints http://127.0.0.1:3379; do sleep 1; done")
	lab.Eventually(t, 3*time.Minute, "health has the break", func() error {
		return m1.Run(t.Context(), "sh", "-c", "steward health | grep -q history-break").Err()
	})
	wantShell(t, m3.Machine, 4, "was replaced, and has returned", dryRun)
	m1.Script(t, "systemctl stop stray; steward backup create --adopt --yes")

	m3.Systemctl(t, "start", "steward-heal")
	awaitHealLog(t, m3.Machine, "healed: this master", 1)
	d.wantWhole(d.c.Members...)
}
