package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// TestRecover takes a hardened cluster through a stopped member, a wiped one, and a lost quorum.
func TestRecover(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{})
	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	d.write(m1)
	wantShell(t, m1.Machine, 0, "^The cluster is whole: etcd1, etcd2, etcd3", "steward recover")

	d.c.Stop(t, m3)
	wantShell(t, m1.Machine, 3, "(?s)asks first: steward recover\n.*WARNING", "steward health")
	wantShell(t, m1.Machine, 0, "", "steward health -o json | grep '\"next\": .*steward member replace'")
	lab.Eventually(t, time.Minute, "the page names the command", func() error {
		page, err := m1.Get("http://127.0.0.1:7379/")
		if err == nil && !strings.Contains(page, "steward recover") {
			return errors.New(page)
		}
		return err
	})
	wantShell(t, m1.Machine, 3, "(?s)^[^\n]*not whole yet.*on etcd3: steward recover", "steward recover --yes")
	wantShell(t, m3.Machine, 0, `"action": "start"`, "steward recover --dry-run -o json; ! systemctl is-active etcd")
	d.recovers(m3.Machine, "steward recover")

	d.loseData(m3)
	d.write(m1)
	manual.Shows(t, "recover-wiped", d.recovers(m3.Machine, "steward recover"))
	d.wantWhole(m1, m2, m3)

	// systemd starts it again and again.
	d.c.Stop(t, m3)
	m3.Must(t, "dd", "if=/dev/urandom", "of="+m3.DataDir+"/member/snap/db", "bs=4096", "seek=2", "count=30", "conv=notrunc")
	d.c.Start(t, m3)
	wantShell(t, m3.Machine, 0, "The data of m3 is damaged", "steward recover --dry-run")

	// The last writes are on no other disk than m1's, and not in the store.
	for _, m := range d.c.Members {
		m.Systemctl(t, "stop", "stewardd")
	}
	d.write(m1)
	d.replaceMachine(m2)
	d.loseData(m3)
	wantShell(t, m1.Machine, 4, "(?s)only a person.*--gone etcd2,etcd3", "steward recover --yes")
	manual.Shows(t, "recover-ssh", d.recovers(d.laptop, d.overSSH()))
	d.wantWhole(m1, m2, m3)
	again := d.recovers(d.laptop, d.overSSH())
	if strings.Contains(again, "running:") {
		t.Error("the second run has taken a step")
	}
}

// TestRecoverOnEach goes back to a revision, loses two masters and then all, without ssh.
func TestRecoverOnEach(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{Version: "3.5"})
	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	d.write(m1)
	before, kept := d.awaitStored(m1), d.written
	d.write(m1)
	d.awaitStored(m1)
	d.written = kept
	d.recoversOnEach(fmt.Sprint("steward recover --to-revision ", before), d.n.Machines...)
	d.wantWhole(m1, m2, m3)

	d.write(m1)
	d.replaceMachine(m3)
	d.loseData(m2)
	d.fates = map[string]string{m2.MemberName: "wiped", m3.MemberName: "gone"}
	manual.Shows(t, "recover-survivor", d.recoversOnEach("steward recover", m1.Machine, m2.Machine))
	d.wantWhole(m1, m2)
	d.recovers(m3.Machine, d.plain(m3.Machine))
	d.wantWhole(m1, m2, m3)

	d.write(m1)
	d.awaitStored(m1)
	for _, m := range d.c.Members {
		d.replaceMachine(m)
		d.fates[m.MemberName] = "wiped"
	}
	d.code = "lost"
	d.recoversOnEach(d.plain(m1.Machine), d.n.Machines...)
	d.wantWhole(m1, m2, m3)
}

// TestRecoverAfterHandwork has three of five members restored by etcdutl, while two old ones still run.
func TestRecoverAfterHandwork(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := &desk{fleet: newFleetWithoutStore(t, 5, 5, machines.EtcdOptions{PlainHTTP: true}), history: "etcd1"}
	restored, old := d.c.Members[:3], d.c.Members[3:]
	d.write(old[0])
	kept := d.written
	for _, m := range restored {
		m.Install(t, lab.Tool(t, "etcdctl"), "/usr/local/bin/etcdctl")
		m.Install(t, lab.Tool(t, "etcdutl"), "/usr/local/bin/etcdutl")
		m.Must(t, "etcdctl", "--endpoints", old[0].Endpoint, "snapshot", "save", "/root/snapshot.db")
	}
	d.write(old[0])
	d.written = kept
	for _, m := range restored {
		d.loseData(m)
		m.Script(t, fmt.Sprintf(`etcdutl snapshot restore /root/snapshot.db --data-dir /root/new --name %s \
			--initial-cluster %s --initial-cluster-token again --initial-advertise-peer-urls %s
			mv /root/new/member %s; chown -R etcd: %[4]s`, m.MemberName, d.c.InitialCluster(), m.PeerURL, m.DataDir))
	}
	for _, m := range restored {
		d.c.Start(t, m)
	}
	d.c.WaitHealthy(t, restored...)

	wantShell(t, old[0].Machine, 4, "(?s)only a person.*--use etcd1.*--use etcd4", "steward recover --yes")
	code, screen := d.outcome(d.begins(old[0].Machine, "steward recover"))
	if code != 3 || !strings.Contains(screen, "on etcd5: steward recover") {
		t.Fatalf("exit code %d, want 3 and the other old member", code)
	}
	d.recovers(old[1].Machine, "steward recover")
	d.wantWhole(d.c.Members...)
	old[0].Script(t, "grep -rq /written/9 "+old[0].DataDir+".bak-*")
}

// TestRecoverNewAddresses gives all masters other addresses, and corrects their settings by hand.
func TestRecoverNewAddresses(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{PlainHTTP: true})
	d.write(d.c.Members[0])
	d.c.WaitHealthy(t)
	for _, m := range d.c.Members {
		d.c.Stop(t, m)
	}
	for _, m := range d.c.Members {
		ip := m.IP + "0"
		m.Script(t, `link=$(ip -o address show to `+m.IP+` | cut -d' ' -f2)
			ip address flush dev $link; ip address add `+ip+`/24 dev $link`)
		m.Endpoint = strings.Replace(m.Endpoint, m.IP, ip, 1)
		m.PeerURL = strings.Replace(m.PeerURL, m.IP, ip, 1)
		m.IP = ip
	}
	for _, m := range d.c.Members {
		d.c.Configure(t, m, d.c.InitialCluster(), "existing")
		d.c.Start(t, m)
	}
	d.recoversOnEach("steward recover", d.n.Machines...)
	d.wantWhole(d.c.Members...)
}
