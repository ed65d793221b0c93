package compat

import (
	"fmt"
	"os"
	"testing"

	"filippo.io/age"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// returnOldDisk restores, stores a write of the restored cluster, and starts etcd on the disk from before.
func (s site) returnOldDisk(t *testing.T) {
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Version: etcdVersion})
	identity := forge.Must(age.GenerateX25519Identity())
	s.writeFile(t, "identity.txt", identity.String())
	s.writeConfig(t, etcd.Endpoint(0), fmt.Sprintf("encryption: {recipients: [%s]}", identity.Recipient()))
	check(t, os.Mkdir(s.dir+"/store", 0o700))
	dir, name := etcd.DataDir(0), etcd.Members[0].Name
	s.putAndBackUp(t, etcd, "first")
	etcd.Stop(0)
	check(t, os.Rename(dir, dir+".old"))
	s.runSteward(t, "restore data-dir --yes --data-dir", dir, "--name", name,
		"--initial-cluster", name+"="+etcd.PeerURL(0), "--initial-advertise-peer-urls", etcd.PeerURL(0))
	etcd.Restart(t, 0)
	s.putAndBackUp(t, etcd, "restored")
	etcd.Stop(0)
	check(t, os.RemoveAll(dir))
	check(t, os.Rename(dir+".old", dir))
	etcd.Restart(t, 0)
	s.putAndBackUp(t, etcd, "returned")
}

func (s site) putAndBackUp(t *testing.T, etcd *lab.Cluster, value string) {
	etcd.WaitHealthy(t)
	forge.Must(etcd.Client(t).Put(t.Context(), "/a", value))
	s.runSteward(t, "backup create")
}

// TestReturnedBesidePrevious: both releases see the break that either has noted, and its end.
func TestReturnedBesidePrevious(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	for i, name := range []string{"noted by this release", "noted by the previous one"} {
		t.Run(name, func(t *testing.T) {
			s := newReader(t)
			both := []site{s, {lab.Tool(t, "previous/steward"), s.dir}}
			both[i].returnOldDisk(t)
			for _, by := range both {
				by.expectExit(t, fail.Wanting, "history-break", "health")
				by.expectExit(t, fail.OK, "restored", "keys get /a")
			}
			s.runSteward(t, "backup create --adopt")
			for _, by := range both {
				by.expectExit(t, fail.OK, "returned", "keys get /a")
				by.expectExit(t, fail.OK, "", "backup verify --all")
			}
		})
	}
}
