package cluster

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
)

// masterWith returns a machine with a control plane that has these flags.
func masterWith(t *testing.T, server, manager, scheduler string) *host.Machine {
	t.Helper()
	root := t.TempDir()
	putAPIServer(t, root, server)
	for name, flags := range map[string]string{"controller-manager": manager, "scheduler": scheduler} {
		fixture.Put(t, root, "etc/systemd/system/kube-"+name+".service",
			"[Service]\nExecStart=/usr/bin/kube-"+name+" "+flags+"\n")
	}
	return host.Detect(root)
}

func TestLeaderKeys(t *testing.T) {
	for flags, want := range map[[3]string][]string{
		{"", "--leader-elect", "--leader-elect=true"}: {
			"/registry/leases/kube-system/kube-controller-manager",
			"/registry/leases/kube-system/kube-scheduler",
		},
		{"--etcd-prefix=/a/", "--leader-elect-resource-name b", "--leader-elect-resource-namespace=c"}: {
			"/a/leases/kube-system/b", "/a/leases/c/kube-scheduler",
		},
		{"", "--leader-elect=false", "--leader-elect=false"}: nil,
	} {
		if got := leaderKeys(masterWith(t, flags[0], flags[1], flags[2])); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", flags, got, want)
		}
	}
}

// TestLeaderLeases: the backup's leader leases are removed only if all masters are fenced. A repeated step
// reports the same, and spares the lease of a new leader.
func TestLeaderLeases(t *testing.T) {
	t.Parallel()
	cli := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}).Client(t)
	const lease, operator = "/k/leases/kube-system/kube-scheduler", "/k/leases/kube-system/kube-scheduler-2"
	put := func(key, value string) revision.Revision {
		res, err := cli.Put(t.Context(), key, value)
		if err != nil {
			t.Fatal(err)
		}
		return revision.Revision(res.Header.Revision)
	}
	m1 := Member{Name: "m1", PeerURLs: []string{"https://10.0.0.1:2380"}}
	for name, c := range map[string]struct {
		servers, late []string
		old           []Member
		kept          bool
	}{
		"all fenced":         {servers: []string{"10.0.0.1"}},
		"another network":    {servers: []string{"192.0.2.1"}},
		"too many servers":   {servers: []string{"192.0.2.1", "192.0.2.2"}, kept: true},
		"foreign API server": {servers: []string{"10.0.0.1", "10.0.0.9"}, kept: true},
		"late master":        {late: []string{"m2"}, kept: true},
		"master left out":    {old: []Member{m1, {Name: "m2"}}, kept: true},
	} {
		for _, at := range c.servers {
			put("/k/masterleases/"+at, "old")
		}
		put(operator, "old")
		b := Basis{Members: []Member{m1}, Old: c.old, NewRevision: put(lease, "old")}
		j := restored{&job{
			Task: &plan.Task{Late: c.late}, whole: b, basis: b,
			machine: masterWith(t, "--etcd-prefix=/k", "", ""),
		}}
		for run, stays := range []bool{c.kept, c.kept, true} {
			if run == 2 {
				put(lease, "new")
			}
			if err := j.removeLeases(t.Context(), pb.NewKVClient(cli.ActiveConnection())); err != nil {
				t.Fatal(err)
			}
			for key, want := range map[string]bool{lease: stays, operator: true} {
				if got, err := cli.Get(t.Context(), key); err != nil || (got.Count == 1) != want {
					t.Errorf("%s, run %d: %s is %v, %v", name, run, key, got, err)
				}
			}
			removed := j.Output.(map[string]any)["removed"].(map[string][]byte)
			if (string(removed[lease]) == "old") == c.kept {
				t.Errorf("%s, run %d: the plan keeps %q", name, run, removed)
			}
		}
	}
}
