package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// A kubeadmDesk has three hardened masters of the real kubeadm, whose etcd 3.5 steward does not have built
// in. Their old worker is the laptop too.
type kubeadmDesk struct {
	*desk
	site *kubeadmSite
	// marks is the number of ConfigMaps that must exist.
	marks int
}

func newKubeadmDesk(t *testing.T) *kubeadmDesk {
	n := machines.Start(t, machines.Options{Count: 4, KubeadmEtcd: "3.5"})
	site, worker := newKubeadmSiteOn(t, firstOf(n, 3)), n.Machines[3]
	worker.InstallKubeadm(t)
	worker.InstallSteward(t)
	worker.KubeadmJoin(t, site.m1)
	d := &desk{fleet: site.fleet, laptop: worker, code: site.code}
	d.fates = map[string]string{"m1": "wiped", "m2": "wiped", "m3": "wiped"}
	d.harden()
	return &kubeadmDesk{desk: d, site: site}
}

// TestRecoverKubeadm plays the journeys from one place.
func TestRecoverKubeadm(t *testing.T) {
	lab.Soak(t)
	d := newKubeadmDesk(t)
	d.playJourneys(func(flags string, _ ...*machines.Machine) string {
		return d.recovers(d.laptop, d.overSSH()+" --card-file "+cardFile+flags)
	})
}

// TestRecoverKubeadmOnEach plays them with one command on each machine that is involved.
func TestRecoverKubeadmOnEach(t *testing.T) {
	lab.Soak(t)
	d := newKubeadmDesk(t)
	d.playJourneys(func(flags string, on ...*machines.Machine) string {
		return d.recoversOnEach(d.plain(on[0])+flags, on...)
	})
}

func (d *kubeadmDesk) playJourneys(types func(flags string, on ...*machines.Machine) string) {
	all := d.n.Machines
	restores := func(flags string) {
		screen := types(flags, all...)
		if !strings.Contains(screen, "Kubernetes has reconciled") {
			d.t.Fatal("Kubernetes was not checked")
		}
		d.wantWorking()
	}
	// The first master's etcd then begins a cluster of its own.
	d.mark()
	d.right = []string{all[1].Name}
	all[0].Blackhole(d.t, ":2380") // or the log of a young cluster could still repair it
	all[0].Script(d.t, "mv /var/lib/etcd/member /root/lost-member; pkill -KILL -x etcd")
	lab.Eventually(d.t, 3*time.Minute, "the API server has written to the empty etcd", func() error {
		return all[0].Run(d.t.Context(), "grep", "-rq", "/registry/", "/var/lib/etcd").Err()
	})
	all[0].Heal(d.t)
	types("", all[0])
	d.wantWorking()
	d.right = nil

	d.mark()
	d.replace(all[2])
	types("", all[2])
	d.wantWorking()

	d.awaitRecorded()
	before := time.Now().UTC().Format(time.RFC3339Nano)
	d.site.m1.Script(d.t, adminKubectl+"delete configmap mark-0")
	d.awaitRecorded()
	restores(" --to-time " + before)

	d.mark()
	d.replace(all[1:]...)
	restores("")

	d.mark()
	d.awaitRecorded()
	d.replace(all...)
	d.code = "lost"
	restores("")
}

func (d *kubeadmDesk) mark() {
	d.site.m1.Script(d.t, fmt.Sprint(adminKubectl, "create configmap mark-", d.marks))
	d.marks++
}

func (d *kubeadmDesk) awaitRecorded() {
	script := fmt.Sprintf(`through=$(steward health -o json | sed -n 's/.*"recorded_through": "\(.*\)".*/\1/p')
		test "$(date +%%s -d "${through:-@0}")" -gt %d`, time.Now().Unix()+1)
	lab.Eventually(d.t, 3*time.Minute, "the store has the present", func() error {
		return d.site.m1.Run(d.t.Context(), "sh", "-c", script).Err()
	})
}

func (d *kubeadmDesk) replace(all ...*machines.Machine) {
	for _, m := range all {
		m.Wipe(d.t)
	}
	for _, m := range all {
		m.InstallKubeadm(d.t)
		m.InstallSteward(d.t)
		m.AllowSSH(d.t, d.laptop)
	}
}

// wantWorking asks each API server at once, with no time to settle, and has the old worker run a new pod.
func (d *kubeadmDesk) wantWorking() {
	t, m1 := d.t, d.site.m1
	for _, m := range d.n.Machines {
		wantShell(t, m, 0, fmt.Sprintf("^%d\n$", d.marks),
			adminKubectl+"-s https://"+m.IP+":6443 get configmap -o name | grep -c mark-")
		d.wantHardened(m)
	}
	wantShell(t, m1, 0, "3 voters, 3 up", "steward member list")
	d.laptop.Systemctl(t, "restart", "kubelet")
	m1.Script(t, adminKubectl+`run later --image lab.invalid/pause:1 --overrides \
		'{"spec": {"hostNetwork": true, "nodeName": "`+d.laptop.Name+`"}}'`)
	m1.Script(t, adminKubectl+"wait --for condition=Ready --timeout 5m pod/later; "+adminKubectl+"delete pod later")
}
