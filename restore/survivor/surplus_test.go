package survivor

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/datadir"
)

func TestSurplus(t *testing.T) {
	ctx := t.Context()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	cli := c.Client(t)
	write := func(prefix string, n int) (revision int64) {
		for i := range n {
			revision = forge.Must(cli.Put(ctx, fmt.Sprint(prefix, i), "v")).Header.Revision
		}
		return revision
	}
	restart := func(command ...string) {
		c.Stop(0)
		forge.Must(exec.Command(command[0], command[1:]...).Output())
		c.Restart(t, 0)
		c.WaitHealthy(t)
	}
	dir := filepath.Join(t.TempDir(), "stopped")
	var own host.Identity
	expect := func(when, want string, stranger disk.Reason) {
		t.Helper()
		access := probe.Access{Endpoints: c.Endpoints(), Timeout: time.Minute}
		v := forge.Must(probe.Look(ctx, access, probe.Options{}))
		own = host.Identity{Cluster: v.Answers[0].ClusterID, Member: v.Answers[0].MemberID}
		got := SurplusOf(ctx, dir, datadir.WALPath(dir), own, access, v)
		if got.Status != fact.Found(want != "") || !strings.Contains(got.Evidence, want) ||
			(got.Dispensable == "") != (want != "") {
			t.Errorf("%s: got %v (%s), want %q", when, got, got.Dispensable, want)
		}
		// A member that is not listed, or of another cluster, needs a proof.
		for _, id := range []host.Identity{{Cluster: own.Cluster}, {Cluster: 1, Member: own.Member}} {
			if got := SurplusOf(ctx, dir, datadir.WALPath(dir), id, access, v); got.Dispensable != stranger {
				t.Errorf("%s, as %+v: it is dispensable as %q, want %q", when, id, got.Dispensable, stranger)
			}
		}
	}
	write("a", 10)
	write("b", 10)
	restart("cp", "-a", "--sparse=always", c.DataDir(0), dir)
	expect("the same data", "", disk.Contained)
	forge.Must(cli.Compact(ctx, write("c", 1)))
	write("b", 10)
	expect("its oldest revision still has the last write", "", disk.Contained)
	forge.Must(cli.Delete(ctx, "a", clientv3.WithPrefix()))
	write("a", 5)
	forge.Must(cli.Compact(ctx, write("b", 5)))
	expect("the cluster went on", "", "")

	restart("rm", "-r", c.DataDir(0))
	write("b", 5)
	expect("the cluster began anew", "at least 15,", "")
	last := write("c", 30)
	expect("it has outgrown the directory", `"b9"`, "")
	forge.Must(cli.Compact(ctx, last))
	expect("it has compacted, too", "histories differ", "")

	restart("rm", "-r", c.DataDir(0))
	write("a", 10)
	write("b", 9)
	forge.Must(cli.Put(ctx, "b9", "another value"))
	expect("only a value differs", `"b9"`, "")

	access := probe.Access{Endpoints: c.Endpoints(), Timeout: time.Minute}
	seen := forge.Must(probe.Look(ctx, access, probe.Options{}))
	access.Timeout = time.Second
	c.Stop(0)
	if got := SurplusOf(ctx, dir, datadir.WALPath(dir), own, access, seen); !got.IsUnread() {
		t.Errorf("the cluster has fallen silent: got %+v", got)
	}
}
