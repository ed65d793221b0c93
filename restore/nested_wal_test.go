package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/integration/lab"
)

// TestNestedWAL: etcd finds the log where it is configured, also inside the data directory. If it did not, it
// would start as another member.
func TestNestedWAL(t *testing.T) {
	s := snapshotOf(t, "3.6")
	for name, given := range map[string]func(o *Options, wal string){
		"by a flag": func(o *Options, wal string) { o.WALDir = wal },
		"by etcd's settings": func(o *Options, wal string) {
			owner := Owner{UID: os.Geteuid(), GID: os.Getegid()}
			o.Etcd = &Etcd{DataDir: o.DataDir, WALDir: wal, Owner: owner}
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := memberOptions(t, t.TempDir(), 1)[0]
			o.Repo, _ = folderRepo(t)
			publish(t, o.Repo, s, nil, nil)
			wal := filepath.Join(o.DataDir, "logs", "wal")
			given(&o, wal)
			res, err := DataDir(t.Context(), o)
			if err != nil || res.WALDir != wal {
				t.Fatalf("got the log %q, %v; want %s", res.WALDir, err, wal)
			}
			peer := res.Members[0].PeerURLs[0]
			member := &lab.EtcdMember{Name: res.Name, DataDir: res.DataDir, PeerURL: peer}
			c := lab.StartEtcdMembers(t,
				lab.EtcdOptions{Version: "3.6", UnsafeNoFsync: true, ExtraArgs: []string{"--wal-dir", wal}},
				[]*lab.EtcdMember{member})
			got, err := c.Client(t).Get(t.Context(), "any")
			if err != nil || fmt.Sprintf("%016x", got.Header.ClusterId) != res.ClusterID.String() {
				t.Errorf("got %v, %v; want cluster %s", got, err, res.ClusterID)
			}
		})
	}
}
