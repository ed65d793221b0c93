package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestMachinesEvents restores kubespray's layout with a second etcd for events and real API servers to a
// moment in time, under a writer. No flag names an etcd. Both etcds return to that moment. Without backups of
// its own, the second one starts empty.
func TestMachinesEvents(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{})
	events, m1 := f.c.Events(t), f.n.Machines[0]
	const file = "/etc/steward/steward.yaml"
	plain := m1.ReadFile(t, file)
	for _, m := range f.c.Members {
		f.c.RunAPIServerUnit(t, m, events)
		m.WriteFile(t, file, plain+"clusters:\n"+clusterAt("main", 2379, m)+clusterAt("events", 2383, m),
			0o640, "")
	}
	m1.Script(t, "usermod -aG etcd steward; chmod -R g+rX /etc/ssl/etcd; chgrp -R etcd /etc/ssl/etcd; "+
		"chgrp steward "+file+"; systemctl start stewardd")
	runIdleParts(t, m1)
	pids := map[string]string{}
	for _, m := range f.c.Members {
		f.c.WaitAPIServer(t, m)
		pids[m.Name] = m.Property(t, "kube-apiserver", "MainPID")
	}
	both := map[string]*machines.Cluster{"main": f.c, "events": events}
	f.putRecorded(both, "good")
	moment := time.Now().Add(time.Second).Truncate(time.Second)
	for time.Now().Before(moment.Add(time.Second)) {
		f.putRecorded(both, "good")
	}
	f.putRecorded(both, "bad")
	w := machines.Write(t, f.c.ClientConfig(t), machines.WriterOptions{})
	printed := f.restoreAll("--to-time", moment.Format(time.RFC3339))
	w.Report()
	if !strings.Contains(printed, "NOT VERIFIED: no kubeconfig found") {
		t.Errorf("no warning about Kubernetes:\n%s", printed)
	}
	// Of the two clusters in the configuration, the main one is meant.
	findAdvice(t, f.run(0, m1, "kube", "get", "ns", "--identity", "/root/identity.txt"), "kube-system")
	wantValue(t, f.c, "good")
	wantValue(t, events, "good")
	for _, m := range f.c.Members {
		f.c.WaitAPIServer(t, m)
		if m.Property(t, "kube-apiserver", "MainPID") == pids[m.Name] {
			t.Errorf("the API server on %s was not fenced", m.Name)
		}
	}

	checkStartOrder(t, m1)
	m1.Systemctl(t, "stop", "stewardd")
	f.run(0, m1, "backup", "kit", "--cluster", "main")
	m1.WriteFile(t, file, plain, 0o640, "")
	f.restoreEmptyAlone(events)
}

// runIdleParts runs a controller manager and a scheduler that do nothing: only their order is of interest.
func runIdleParts(t *testing.T, m *machines.Machine) {
	t.Helper()
	for _, name := range []string{"kube-controller-manager", "kube-scheduler"} {
		m.WriteFile(t, "/etc/systemd/system/"+name+".service", "[Service]\nExecStart=/usr/local/bin/"+name+
			" infinity\n[Install]\nWantedBy=multi-user.target\n", 0o644, "")
		m.Script(t, "cp /bin/sleep /usr/local/bin/"+name+"; systemctl enable -q --now "+name)
	}
}

func checkStartOrder(t *testing.T, m *machines.Machine) {
	t.Helper()
	last := 0
	for _, unit := range []string{
		"etcd-events", "kube-apiserver", "kube-controller-manager",
		"kube-scheduler",
	} {
		at, err := strconv.Atoi(m.Property(t, unit, "ExecMainStartTimestampMonotonic"))
		if err != nil || at <= last || m.Property(t, unit, "ActiveState") != "active" {
			t.Errorf("%s started at %d, and the unit before it at %d: %v", unit, at, last, err)
		}
		last = at
	}
}

// emptyKubespray is a script that leaves only the programs of a master.
const emptyKubespray = `cd /etc/systemd/system
	systemctl disable -q --now kube-*.service; systemctl disable -q --now etcd*.service
	rm -r etcd* kube-* /etc/etcd* /etc/ssl/etcd /var/lib/etcd*; systemctl daemon-reload`

// restoreEmptyAlone loses two masters, and all but the programs of the third. One command restores that one.
func (f *fleet) restoreEmptyAlone(events *machines.Cluster) {
	t, m1 := f.t, f.n.Machines[0]
	m1.Script(t, emptyKubespray)
	for _, m := range f.n.Machines[1:] {
		m.PowerCut(t)
	}
	f.c.Members, events.Members = f.c.Members[:1], events.Members[:1]
	r := f.run(0, m1, "restore", "run", "--single", "--gone", "etcd2,etcd3", "--identity",
		"/root/identity.txt", "--yes", "-o", "wide")
	for _, want := range []string{"needs its node kit", "etcd-events starts EMPTY", "will be deleted: "} {
		if !strings.Contains(r.Stderr, want) {
			t.Errorf("the output lacks %q", want)
		}
	}
	wantValue(t, f.c, "good")
	wantValue(t, events, "")
	f.c.WaitAPIServer(t, f.c.Members[0])
	checkStartOrder(t, m1)
}

func clusterAt(name string, port int, m *machines.Member) string {
	return fmt.Sprintf("- {name: %s, endpoints: ['https://127.0.0.1:%d'], changes: {flush: 1s}, "+
		"tls: {ca: %s, cert: %s, key: %s}}\n", name, port, m.Files.CA, m.Files.Client.Cert,
		m.Files.Client.Key)
}

// putRecorded writes a key to clusters, and waits until their change logs have it.
func (f *fleet) putRecorded(clusters map[string]*machines.Cluster, value string) {
	f.t.Helper()
	for name, c := range clusters {
		var first int64
		cli := c.Client(f.t)
		lab.Eventually(f.t, 2*time.Minute, "the change log of "+name+" has the write", func() error {
			put, err := cli.Put(f.t.Context(), "key", value) // again, as the log begins after a snapshot
			if err != nil {
				return err
			}
			first = cmp.Or(first, put.Header.Revision)
			r := f.n.Machines[0].Run(f.t.Context(), stewardArgs("backup", "list", "--cluster", name, "-o",
				"json")...)
			if to := recordedTo(r.Stdout); to < first {
				return fmt.Errorf("it reaches %d: %s", to, r.Stderr)
			}
			return nil
		})
	}
}

// wantValue checks the key on every member; "" means that it does not exist.
func wantValue(t *testing.T, c *machines.Cluster, want string) {
	t.Helper()
	c.WaitHealthy(t)
	for _, m := range c.Members {
		res, err := c.Client(t, m.Endpoint).Get(t.Context(), "key")
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, kv := range res.Kvs {
			got = string(kv.Value)
		}
		if got != want {
			t.Errorf("%s has %q, want %q", m.MemberName, got, want)
		}
	}
}
