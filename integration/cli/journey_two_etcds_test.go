package cli

import (
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestJourneyTwoEtcdsSurvivor loses the data of two of three kubespray masters, which have no store. Both
// etcds return to three members.
func TestJourneyTwoEtcdsSurvivor(t *testing.T) {
	lab.Soak(t)
	f := newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{Flavour: machines.KubesprayRole})
	events := f.c.Events(t)
	clusters := map[string]*machines.Cluster{"etcd": f.c, "etcd-events": events}
	for name, c := range clusters {
		_, err := c.Client(t, c.Members[0].Endpoint).Put(t.Context(), "whose", name)
		if err != nil {
			t.Fatal(err)
		}
	}
	m1, lost := f.n.Machines[0], f.n.Machines[1:]
	for _, m := range lost {
		m.Script(t, "pkill -9 -x etcd; systemctl stop etcd etcd-events; rm -r /var/lib/etcd /var/lib/etcd-events")
	}
	lab.Eventually(t, time.Minute, "both quorums are lost", func() error {
		return m1.Run(t.Context(), "sh", "-c", "test $(steward health | grep -c quorum-lost) = 2").Err()
	})
	wantShell(t, m1, 3, "(?s)survivor --etcd.*survivor --etcd", "steward health -o wide")

	j := f.journey(6)
	for _, name := range []string{"etcd", "etcd-events"} {
		advice := wantShell(t, m1, 3, "", "steward health -o wide --etcd "+name)
		left := j.types(m1, j.reads(advice, "steward restore survivor"))
		for i, m := range lost {
			j.types(m, j.reads(left, "steward member add "+clusters[name].Members[i+1].MemberName+" "))
		}
	}
	wantShell(t, lost[1], 0, "(?s)Cluster etcd .* 3 up.*Cluster etcd-events .* 3 up", "steward health || test $? = 3")
	for name, c := range clusters {
		got, err := c.Client(t, c.Members[2].Endpoint).Get(t.Context(), "whose")
		if err != nil || got.Count != 1 || string(got.Kvs[0].Value) != name {
			t.Errorf("%s has %v, %v", name, got, err)
		}
	}
}
