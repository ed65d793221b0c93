package survivor

import (
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// A sound member that was down for a while must not displace the damaged ones that went on.
func TestStaleMemberLosesNothing(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	stale := (c.Leader(t) + 1) % 3
	cli := c.ClientOf(t, c.Leader(t))
	keys := numbered(60)
	for i, key := range keys {
		if i == 20 {
			c.WaitHealthy(t)
			c.Stop(stale)
		}
		forge.Must(cli.Put(t.Context(), key, "v"))
	}
	o := Options{
		Checker: checker, Programs: []string{lab.Tool(t, "etcd-3.6")}, To: filepath.Join(t.TempDir(), "survivor.db"),
	}
	for i := range c.Members {
		c.Kill(i)
		o.From = append(o.From, Source{Path: c.DataDir(i)})
		if i != stale {
			forge.Must(0, os.Truncate(filesOf(c.DataDir(i), "").db, 3*4096))
		}
	}
	found, err := Examine(t.Context(), o)
	defer func() { _ = found.Close() }()
	if err != nil {
		t.Fatal(err)
	}
	lost := missing(t, forge.Must(found.Recover(t.Context())).File, keys)
	if len(lost) > 0 {
		t.Errorf("%d acknowledged writes are lost", len(lost))
	}
}
