package survivor

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/datadir"
)

func TestBeganAlone(t *testing.T) {
	t.Parallel()
	isExpected := func(key string, _ []byte) bool { return strings.HasPrefix(key, "/own/") }
	for _, version := range lab.Versions() {
		c := lab.StartEtcd(t, lab.EtcdOptions{Version: version})
		cli := c.Client(t)
		want := func(alone bool, dir, after string) {
			if BeganAloneWith(datadir.WALPath(dir), isExpected) != alone {
				t.Errorf("etcd %s, after %s: got %t", version, after, !alone)
			}
		}
		forge.Must(cli.Put(t.Context(), "/own/a", "1"))
		want(true, c.DataDir(0), "an expected key")

		file, restored := filepath.Join(t.TempDir(), "db"), filepath.Join(t.TempDir(), "restored")
		c.Stop(0)
		forge.Must(0, os.WriteFile(file, forge.Must(os.ReadFile(datadir.DBPath(c.DataDir(0)))), 0o600))
		lab.Etcdutl(t, "snapshot", "restore", file, "--skip-hash-check", "--data-dir", restored)
		want(false, restored, "a restore")
		explains := func(dir string) bool { return ExplainsFewerMembers(datadir.WALPath(dir)) }
		if !explains(restored) || explains(c.DataDir(0)) {
			t.Errorf("etcd %s: only the restored log explains why members are missing", version)
		}

		c.Restart(t, 0)
		c.WaitHealthy(t)
		want(true, c.DataDir(0), "a restart")
		forge.Must(cli.Txn(t.Context()).Then(clientv3.OpPut("/shop", "1"), clientv3.OpDelete("/own/a")).Commit())
		forge.Must(cli.Delete(t.Context(), "/shop"))
		want(false, c.DataDir(0), "a user's key, although it is gone")

		two := lab.StartEtcd(t, lab.EtcdOptions{Version: version, Members: 2, UnsafeNoFsync: true})
		two.Stop(0)
		want(false, two.DataDir(0), "a second member")
		want(false, t.TempDir(), "nothing")

		grown := lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true})
		learner := grown.AddLearner(t)
		want(false, grown.DataDir(0), "adding a member")
		want(false, grown.DataDir(learner), "joining")
	}
}

func TestGlance(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{})
	lab.Fill(t, c.Client(t), lab.FillOptions{Keys: 200})
	c.Stop(0)
	overwrite := func(pattern string, at int64) func(string) error {
		return func(dir string) error {
			found := forge.Must(filepath.Glob(filepath.Join(dir, pattern)))
			f := forge.Must(os.OpenFile(found[0], os.O_WRONLY, 0))
			forge.Must(f.WriteAt([]byte(strings.Repeat("junk", 16<<10)), at))
			return f.Close()
		}
	}
	for name, harm := range map[string]func(dir string) error{
		"":            func(string) error { return nil },
		"pages":       overwrite("member/snap/db", 64<<10),
		"header":      overwrite("member/snap/db", 0),
		"log":         overwrite("member/wal/*.wal", 16<<10),
		"no database": func(dir string) error { return os.Remove(datadir.DBPath(dir)) },
		"no log":      func(dir string) error { return os.RemoveAll(datadir.WALPath(dir)) },
	} {
		dir := t.TempDir()
		forge.Must(0, cmp.Or(os.CopyFS(dir, os.DirFS(c.DataDir(0))), harm(dir)))
		d := forge.Must(Glance(t.Context(), Source{Path: dir}))
		found := cmp.Or(d.Damage, d.LogDamage, d.Flaw, d.Obstacle)
		if (found == "") != (name == "") || (d.Cluster == 0) != (name == "no log") {
			t.Errorf("with %q harmed, it finds %q in cluster %v", name, found, d.Cluster)
		}
	}
}
