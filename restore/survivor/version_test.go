package survivor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/integration/lab"
)

func versionsOf(t *testing.T, file string) string {
	t.Helper()
	var raft dbfile.Raft
	must(t, dbfile.Read(file, func(f *dbfile.File) (err error) {
		raft, err = f.Raft()
		return err
	}))
	return fmt.Sprintf("cluster %s, storage %s", raft.ClusterVersion, raft.StorageVersion)
}

// TestNewerEngine is a regression test: the next minor version of etcd upgraded the copy while it replayed
// the log, and the cluster's own etcd then refused to start on the restored data.
func TestNewerEngine(t *testing.T) {
	t.Parallel()
	for version, newer := range map[string]Options{
		"3.5": {Programs: []string{lab.Tool(t, "etcd-3.6")}},
		"3.6": {Own: []string{os.Args[0], "serve"}},
	} {
		c := lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true})
		apply(t, c, "a")
		file := filepath.Join(t.TempDir(), "snapshot.db")
		lab.Eventually(t, time.Minute, "the cluster has its version", func() error {
			if saveSnapshot(t, c, file); !strings.HasPrefix(versionsOf(t, file), "cluster "+version) {
				return os.ErrNotExist
			}
			return nil
		})
		c.Stop(0)
		for range 5 { // the upgrade races with the end of the replay
			o := options(t, c.DataDir(0))
			o.Programs, o.Own = newer.Programs, newer.Own
			r, err := recoverWith(t, o)
			must(t, err)
			if got, want := versionsOf(t, r.File), versionsOf(t, r.Best().db); got != want {
				t.Errorf("after etcd %s, the snapshot has %s; want %s", r.Etcd, got, want)
			}
		}
	}
}
