package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

const (
	healLog  = "journalctl -u steward-heal -o cat"
	damageDB = "dd if=/dev/urandom of=%s/member/snap/db bs=4096 seek=2 count=30 conv=notrunc"
)

func turnHealingOn(t *testing.T, all ...*machines.Machine) {
	for _, m := range all {
		m.Script(t, "steward setup --heal --yes || test $? = 3")
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("%s:\n%s", m.Name, m.Journal(t, "steward-heal"))
			}
		})
	}
	for _, m := range all {
		lab.Eventually(t, time.Minute, "the unit knows the cluster", func() error {
			return m.Run(t.Context(), "grep", "-rq", "cluster_id", defaultState+"/heal").Err()
		})
	}
}

// awaitHealLog waits until the unit has said something a number of times.
func awaitHealLog(t *testing.T, m *machines.Machine, words string, times int) (log string) {
	t.Helper()
	lab.Eventually(t, 4*time.Minute, "steward-heal says: "+words, func() error {
		log = m.Run(t.Context(), "sh", "-c", healLog).Stdout
		if strings.Count(strings.Join(strings.Fields(log), " "), words) < times {
			return errors.New(log)
		}
		return nil
	})
	return log
}

// TestHeal loses one master's data three times. It heals twice, and only when nothing speaks against that.
func TestHeal(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{})
	f.setUpAll()
	d := &desk{fleet: f}
	m1, m3 := d.c.Members[0], d.c.Members[2]
	wantShell(t, m3.Machine, 0, "^Healing is off", "steward member heal")
	awaitHealLog(t, m3.Machine, "Healing is off", 1)
	turnHealingOn(t, m3.Machine)
	d.write(m1)
	wantShell(t, m3.Machine, 0, "^This member works", "steward member heal --dry-run")

	d.loseData(m3)
	awaitHealLog(t, m3.Machine, "Somebody has stopped etcd", 1)
	m1.Must(t, "steward", "pause", "--for", "1h", "maintenance")
	d.c.Start(t, m3)
	wantShell(t, m3.Machine, 4, "jobs are paused", "steward member heal --dry-run")
	m1.Must(t, "steward", "pause", "--end")
	manual.Shows(t, "heal-wiped", awaitHealLog(t, m3.Machine, "healed: this master", 1))
	d.want(d.c.Client(t, m3.Endpoint), "etcd1", "etcd2", "etcd3")

	d.c.Stop(t, m3)
	m3.Script(t, fmt.Sprintf(damageDB, m3.DataDir))
	d.write(m1)
	d.c.Start(t, m3)
	awaitHealLog(t, m3.Machine, "running: steward member replace", 2)
	time.Sleep(3 * time.Second)
	m3.Script(t, "systemctl kill -s KILL steward-heal; systemctl restart steward-heal")
	awaitHealLog(t, m3.Machine, "healed: this master", 2)
	d.want(d.c.Client(t, m3.Endpoint), "etcd1", "etcd2", "etcd3")
	wantShell(t, m3.Machine, 0, "^2\n$", "steward audit | grep -c 'member heal  *ok  *yes'")

	d.loseData(m3)
	d.c.Start(t, m3)
	awaitHealLog(t, m3.Machine, "It was healed 2 times within a day", 1)
	lab.Eventually(t, 2*time.Minute, "health has the finding", func() error {
		return m3.Run(t.Context(), "sh", "-c", "steward health -o json | grep -q 'job heal fails'").Err()
	})
	d.recovers(m3.Machine, "steward recover")
	wantShell(t, m3.Machine, 0, "^This member works", "steward member heal --dry-run")
}

// TestHealWaits ends two waits with the commands that the manual and the hint name.
func TestHealWaits(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{})
	m1, m2 := d.c.Members[0], d.c.Members[1]
	turnHealingOn(t, m1.Machine)
	d.write(m2)
	const dryRun = "steward member heal --dry-run"

	m1.Systemctl(t, "stop", "steward-heal")
	m1.WriteFile(t, "/etc/systemd/system/etcd.service.d/once.conf", "[Service]\nRestart=no\n", 0o644, "")
	m1.Script(t, "systemctl daemon-reload; systemctl kill -s KILL etcd; "+
		"until systemctl -q is-failed etcd; do sleep 0.1; done; systemctl stop etcd; rm -r "+m1.DataDir+"/member")
	wantShell(t, m1.Machine, 0, "Would do", dryRun)
	m1.Systemctl(t, "reset-failed", "etcd")
	wantShell(t, m1.Machine, 4, "Somebody has stopped etcd", dryRun)

	// As on kubeadm's first master, the settings name no other member.
	d.c.Configure(t, m1, m1.MemberName+"="+m1.PeerURL, "new")
	d.c.Start(t, m1)
	d.c.WaitHealthy(t, m1)
	forge.Must(d.c.Client(t, m1.Endpoint).Put(t.Context(), "/alone", "x"))
	m1.Systemctl(t, "start", "steward-heal")
	log := awaitHealLog(t, m1.Machine, "next: steward recover", 1)
	wantShell(t, m1.Machine, 4, "no longer lists etcd2, etcd3", dryRun)
	d.trust(d.othersThan(m1)...)
	d.recovers(m1.Machine, regexp.MustCompile(`steward recover --endpoints [^;\s]+`).FindString(log))
	d.want(d.c.Client(t, m1.Endpoint), "etcd1", "etcd2", "etcd3")
	wantShell(t, m1.Machine, 0, "^This member works", dryRun)
}

// TestHealKubeadm empties the first master, whose etcd then begins a cluster, and damages the second.
func TestHealKubeadm(t *testing.T) {
	lab.Soak(t)
	n := machines.Start(t, machines.Options{Count: 3, KubeadmEtcd: "3.5"})
	site := newKubeadmSiteOn(t, n)
	turnHealingOn(t, n.Machines...)
	// No leader reaches the first master before its API server has written, as after a reboot.
	harms := []string{"rm -r /var/lib/etcd/*", fmt.Sprintf(damageDB, "/var/lib/etcd")}
	for i, harm := range harms {
		m := n.Machines[i]
		site.m1.Script(t, fmt.Sprint(adminKubectl, "create configmap mark-", i))
		if i == 0 {
			m.Blackhole(t, ":2380")
		}
		began := time.Now()
		m.Script(t, "pkill -STOP -x etcd; "+harm+"; pkill -KILL -x etcd")
		if i == 0 {
			m.Script(t, "pkill -KILL -x kube-apiserver")
			lab.Eventually(t, 3*time.Minute, "the API server has written to the empty etcd", func() error {
				return m.Run(t.Context(), "grep", "-rq", "/registry/clusterroles/", "/var/lib/etcd").Err()
			})
			m.Heal(t)
			began = time.Now()
		}
		lab.Eventually(t, 5*time.Minute, "three voters", func() error {
			return m.Run(t.Context(), "sh", "-c", healLog+" | grep -q 'running: steward member replace' && "+
				"steward member list | grep -q '3 voters, 3 up' && ! steward member list | grep -q learner").Err()
		})
		t.Logf("%s was a voter again after %v", m.Name, time.Since(began).Round(time.Second))
		t.Log(awaitHealLog(t, m, "healed: this master", 1))
		for _, each := range n.Machines {
			wantShell(t, each, 0, fmt.Sprintf("^%d\n$", i+1),
				adminKubectl+"-s https://"+each.IP+":6443 get configmap -o name | grep -c mark-")
		}
		// This list is from the API server's cache.
		wantShell(t, m, 0, `"name":"web"`, adminKubectl+"-s https://"+m.IP+":6443 get --raw "+
			"'/apis/apps/v1/deployments?resourceVersion=0'")
		screen := wantShell(t, m, 0, "Data of 3 members compared", "steward health --fresh-hash || test $? = 3")
		if strings.Contains(screen, "CRITICAL") || strings.Contains(screen, "history-break") {
			t.Error("the healing has left a break, or members that differ")
		}
	}
}
