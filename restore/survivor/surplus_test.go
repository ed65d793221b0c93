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
	expect := func(when, want string) {
		t.Helper()
		access := probe.Access{Endpoints: c.Endpoints(), Timeout: time.Minute}
		got := SurplusOf(ctx, dir, datadir.WALPath(dir), access,
			forge.Must(probe.Look(ctx, access, probe.Options{})))
		if got.Status != fact.Found(want != "") || !strings.Contains(got.Evidence, want) {
			t.Errorf("%s: got %v, want %q", when, got, want)
		}
	}
	write("a", 10)
	write("b", 10)
	restart("cp", "-a", "--sparse=always", c.DataDir(0), dir)
	expect("the same data", "")
	forge.Must(cli.Delete(ctx, "a", clientv3.WithPrefix()))
	write("a", 5)
	forge.Must(cli.Compact(ctx, write("b", 5)))
	expect("the cluster went on", "")

	restart("rm", "-r", c.DataDir(0))
	write("b", 5)
	expect("the cluster began anew", "at least 15,")
	last := write("c", 30)
	expect("it has outgrown the directory", `"b9"`)
	forge.Must(cli.Compact(ctx, last))
	expect("it has compacted, too", `"b4"`)

	access := probe.Access{Endpoints: c.Endpoints(), Timeout: time.Minute}
	seen := forge.Must(probe.Look(ctx, access, probe.Options{}))
	access.Timeout = time.Second
	c.Stop(0)
	if got := SurplusOf(ctx, dir, datadir.WALPath(dir), access, seen); !got.IsUnread() {
		t.Errorf("the cluster has fallen silent: got %+v", got)
	}
}
