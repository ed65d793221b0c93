package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRestoreFaults gives one master of three a wrong certificate, then a full disk. Nothing changes on any
// master, and the same plan finishes after the repair. Later, members return with their old data.
func TestRestoreFaults(t *testing.T) {
	lab.System(t)
	t.Parallel()
	o := newOrdeal(newFleet(t, 3, 3, machines.EtcdOptions{}))
	o.varyLayouts()
	o.freeze()
	o.openPlan()
	m2 := o.c.Members[1]
	wrong := o.c.CA.IssueFor(t, "elsewhere", time.Now().Add(lab.Valid), "192.0.2.1")
	m2.Install(t, wrong.Cert, "/root/wrong/member-m2.pem")
	m2.Install(t, wrong.Key, "/root/wrong/member-m2-key.pem")
	const remount = "mount --options-mode ignore /var/lib/etcd -o remount,"
	for _, c := range []struct {
		name, cause, repair string
		code                int
		says                string
	}{
		{
			"a certificate of another address",
			"cp -a /etc/ssl/etcd/ssl /root; cp /root/wrong/* /etc/ssl/etcd/ssl",
			"cp /root/ssl/* /etc/ssl/etcd/ssl", 4, "member-m2.pem",
		},
		{"a full disk", remount + "size=150m", remount + "size=1g", 4, "not enough space"},
		{
			// Free bytes are checked in advance, free inodes are not.
			"a disk that fills up",
			remount + "nr_inodes=$(($(df --output=iused /var/lib/etcd | tail -1) + 6))",
			remount + "nr_inodes=1000", 1, "no space left",
		},
	} {
		m2.Script(t, c.cause)
		o.wantRefusal(c.name, o.advance([]int{1})[1], c.code, c.says)
		m2.Script(t, c.repair)
		o.wantUnchanged(c.name)
	}
	o.complete("run")
	o.wantRestored()
	o.returnOldMembers()
}

// returnOldMembers starts the old data on one master, and then on two, which are a quorum of the old cluster.
// The restored members take nothing from them and keep running, and `health` reports two clusters.
func (o *ordeal) returnOldMembers() {
	o.t.Helper()
	m1, m2, m3 := o.c.Members[0], o.c.Members[1], o.c.Members[2]
	pid := m1.Property(o.t, "etcd", "MainPID")
	restart := func(m *machines.Member, moves string) {
		m.Script(o.t, "systemctl stop etcd; "+moves+"; systemctl start --no-block etcd")
	}
	restart(m3, "for d in /var/lib/etcd /srv/etcd/wal; do mv $d $d.restored; mv $d.bak-* $d; done")
	lab.Eventually(o.t, time.Minute, "the old member is refused", func() error {
		if !strings.Contains(m3.Journal(o.t, "etcd"), "cluster ID mismatch") {
			return errors.New("its log does not say so")
		}
		return nil
	})
	o.wantServed(m1)
	o.wantServed(m2)

	restart(m2, "cd /var/lib/etcd; mv member restored; mv bak-*/member .")
	if got := o.keysOn(m3); got.Header.ClusterId != o.good.Header.ClusterId {
		o.t.Fatalf("the old members serve %v", got.Header)
	}
	if _, err := o.c.Client(o.t, m2.Endpoint).Put(o.t.Context(), ordealKeys+"old", "written"); err != nil {
		o.t.Fatal(err)
	}
	lab.Eventually(o.t, time.Minute, "health reports the other cluster", func() error {
		r := m1.Run(o.t.Context(), stewardArgs("health", "-o", "json")...)
		if r.Code == 0 || !strings.Contains(r.Stdout, `"cluster-differs"`) {
			return errors.New(r.Stdout + r.Stderr)
		}
		return nil
	})

	restart(m2, "cd /var/lib/etcd; mv member old; mv restored member")
	o.wantServed(m1)
	if now := m1.Property(o.t, "etcd", "MainPID"); now != pid {
		o.t.Errorf("the restored member was restarted: process %s, before %s", now, pid)
	}
}
