package cli

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// TestSplitBrain boots the members that a restore has declared gone. They form the old cluster again.
func TestSplitBrain(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{})
	m1, lost := f.n.Machines[0], f.n.Machines[1:]
	_, err := f.c.Client(t, f.c.Members[0].Endpoint).Put(t.Context(), "key", "kept")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range lost {
		m.Systemctl(t, "stop", "etcd")
	}
	lab.Eventually(t, time.Minute, "the quorum is lost", func() error {
		return m1.Run(t.Context(), "sh", "-c", "steward health | grep quorum-lost").Err()
	})
	manual.Shows(t, "survivor",
		wantShell(t, m1, 0, "", "steward restore survivor --single --gone etcd2,etcd3 --yes 2>&1"))
	for _, m := range lost {
		m.Systemctl(t, "start", "--no-block", "etcd")
	}
	const critical = "(?s)CRITICAL.*split-brain.*restored: .* on etcd1.*old: .* on etcd2, etcd3"
	var screen string
	for _, m := range []*machines.Machine{lost[0], m1} {
		lab.Eventually(t, time.Minute, m.Name+" reports the split", func() error {
			return m.Run(t.Context(), "sh", "-c", "steward health | grep 'CRITICAL.*split-brain'").Err()
		})
		screen = wantShell(t, m, 3, critical, "steward health -o wide")
		if strings.Contains(screen, "member replace") {
			t.Errorf("%s advises discarding the restored member", m.Name)
		}
	}
	j := f.journey(2)
	j.types(lost[0], j.reads(screen, "steward member add etcd2"))
	j.types(lost[1], j.reads(screen, "steward member add etcd3"))
	screen = wantShell(t, m1, 0, "3 voters, 3 up", "steward health || test $? = 3")
	if strings.Contains(screen, "split-brain") {
		t.Error("the finding has outlasted its cause")
	}
}

// TestJourneyNewAddress gives the machine of the only member another address. There is no backup.
func TestJourneyNewAddress(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 1, 1, machines.EtcdOptions{})
	m, cli := f.n.Machines[0], f.c.Client(t)
	_, err := cli.Put(t.Context(), "key", "kept")
	if err != nil {
		t.Fatal(err)
	}
	ip := m.IP[:strings.LastIndex(m.IP, ".")] + ".99"
	m.WriteFile(t, installerKey, f.c.CA.KeyPEM(t), 0o600, "")
	m.Script(t, `systemctl stop etcd; link=$(ip -o address show to `+m.IP+` | cut -d' ' -f2)
		ip address flush dev $link; ip address add `+ip+`/24 dev $link; systemctl start etcd || :`)

	screen := wantShell(t, m, 1, "no longer has", "steward health -o wide")
	j := f.journey(2)
	j.types(m, j.reads(screen, "steward member update"))
	wantShell(t, m, 0, regexp.QuoteMeta(ip+":2380"), "steward member list -o wide")
	got, err := f.c.Client(t, "https://"+ip+":2379").Get(t.Context(), "key")
	if err != nil || string(got.Kvs[0].Value) != "kept" {
		t.Errorf("at the new address: %v, %v", got, err)
	}
}
