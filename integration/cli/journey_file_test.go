package cli

import (
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestJourneyTar restores a tar of a data directory on a new host. The package has started an empty etcd
// there, which has the IDs of the old one.
func TestJourneyTar(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: 2})}
	old, fresh := f.n.Machines[0], f.n.Machines[1]
	old.InstallDebianEtcd(t)
	// The old database lacks the last write, as after a crash.
	tar := old.Script(t, "cd "+machines.DebianDataDir+`; {
		etcdctl put key early; etcdctl defrag; cp member/snap/db /root/db; etcdctl put key last
		systemctl stop etcd; cp /root/db member/snap/db; } >&2; tar czS $PWD | base64`)
	fresh.InstallDebianEtcd(t)
	fresh.InstallSteward(t)
	fresh.WriteFile(t, "/root/sent", tar, 0o600, "")
	fresh.Script(t, "base64 -d /root/sent >/root/etcd.tar.gz")
	wantShell(t, fresh, 0, "had one member", "steward restore survivor --from-file /root/etcd.tar.gz --dry-run")

	j := f.journey(2)
	j.types(fresh, j.readsFileRestore("/root/etcd.tar.gz"))
	wantShell(t, fresh, 0, "^key\nlast\n$", "etcdctl get key")
}
