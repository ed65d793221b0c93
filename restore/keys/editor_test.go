package keys

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// TestAnyEdit: in any order of backups, reads, repeated writes and a client's changes, an edit replaces only
// a value that the backup has. It succeeds if nobody has come between.
func TestAnyEdit(t *testing.T) {
	cli := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}).Client(t)
	ctx, rng := t.Context(), rand.New(rand.NewPCG(lab.Seed(t), 0))
	e := &Editor{KV: cli}
	var live, backedUp string // empty while the key is absent
	old, err := e.Get(ctx, "key")
	must(t, err)
	applied := 0
	for i := range 600 {
		switch value := fmt.Sprint("k8s\x00", i); rng.IntN(10) {
		case 0:
			_, err = cli.Put(ctx, "key", value)
			live = value
		case 1:
			_, err = cli.Delete(ctx, "key")
			if live = ""; err == nil && rng.IntN(3) > 0 {
				_, err = cli.Put(ctx, "key", value)
				live = value
			}
		case 2, 3:
			var now *clientv3.GetResponse
			now, err = cli.Get(ctx, "key")
			must(t, err)
			e.BackedUp, backedUp = now.Header.Revision, live
		case 4, 5, 6:
			old, err = e.Get(ctx, "key")
		default:
			safe := live != "" && live == backedUp && live == string(old.Value)
			if err := e.Replace(ctx, old, []byte(value)); safe != (err == nil) {
				t.Fatalf("step %d: %q over %q, with %q in the backup: %v", i, value, live, backedUp, err)
			}
			if safe {
				live, applied = value, applied+1
			}
		}
		must(t, err)
		if now, err := e.Get(ctx, "key"); err != nil || string(now.Value) != live {
			t.Fatalf("step %d: got %q, %v; want %q", i, now.Value, err, live)
		}
	}
	if applied == 0 {
		t.Error("no edit was applied")
	}
	lease, err := cli.Grant(ctx, 600)
	must(t, err)
	put, err := cli.Put(ctx, "key", "leased", clientv3.WithLease(lease.ID))
	must(t, err)
	old, err = e.Get(ctx, "key")
	must(t, err)
	e.BackedUp = put.Header.Revision
	if err := e.Replace(ctx, old, nil); err == nil || !strings.Contains(err.Error(), "lease") {
		t.Errorf("a key with a lease: %v", err)
	}
}
