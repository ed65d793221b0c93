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
	t.Run("replayed", func(t *testing.T) { recoverBesideStale(t, 20, "") })
	// Without a write that both have, nothing shows that the log continues the sound database.
	t.Run("salvaged", func(t *testing.T) { recoverBesideStale(t, 0, "a salvage will do") })
}

// recoverBesideStale stops one member after some writes, and damages the databases of the others.
func recoverBesideStale(t *testing.T, writes int, force string) {
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	for i := range c.Members { // no log has these keys
		c.Stop(i)
		lab.FillOffline(t, c.DataDir(i), lab.FillOptions{Keys: 10, ValueSize: 16})
		c.Restart(t, i)
		c.WaitHealthy(t)
	}
	stale := (c.Leader(t) + 1) % 3
	cli := c.ClientOf(t, c.Leader(t))
	keys := numbered(60)
	for i, key := range keys {
		if i == writes {
			c.WaitHealthy(t)
			c.Stop(stale)
		}
		forge.Must(cli.Put(t.Context(), key, "v"))
	}
	o := Options{
		Checker: checker, Programs: []string{lab.Tool(t, "etcd-3.6")}, To: filepath.Join(t.TempDir(), "survivor.db"),
		Force: force,
	}
	for i := range c.Members {
		c.Stop(i)
		o.From = append(o.From, Source{Path: c.DataDir(i)})
		if i != stale {
			db := filesOf(c.DataDir(i), "").db
			pages := forge.Must(os.ReadFile(db))
			clear(pages[:2*4096])
			forge.Must(0, os.WriteFile(db, pages, 0o600))
		}
	}
	found, err := Examine(t.Context(), o)
	defer func() { _ = found.Close() }()
	if err != nil {
		t.Fatal(err)
	}
	lost := missing(t, forge.Must(found.Recover(t.Context())).File, append(keys, lab.FillOptions{}.Key(0)))
	if len(lost) > 0 {
		t.Errorf("%d acknowledged writes are lost", len(lost))
	}
}
