package daemon

import (
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// TestKeptHashesDiffer changes one member's data on disk before a compaction. The kept hashes differ, and new
// ones confirm that although none were requested.
func TestKeptHashesDiffer(t *testing.T) {
	lc := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	cli := lc.Client(t)
	put := func(key string) int64 {
		resp, err := cli.Put(t.Context(), key, "value")
		if err != nil {
			t.Fatal(err)
		}
		return resp.Header.Revision
	}
	odd := (lc.Leader(t) + 1) % 3
	put("falsified")
	lc.WaitHealthy(t) // its linearizable reads wait for the put
	lc.Stop(odd)
	falsify(t, lc.DataDir(odd))
	lc.Restart(t, odd)
	lc.WaitHealthy(t)
	first, second, newest := put("a"), put("b"), put("c")
	for _, at := range []int64{first, second} {
		if _, err := cli.Compact(t.Context(), at, clientv3.WithCompactPhysical()); err != nil {
			t.Fatal(err)
		}
	}
	lab.Eventually(t, 20*time.Second, "the difference is confirmed", func() error {
		v, err := probe.Look(t.Context(), probe.Access{Endpoints: lc.Endpoints()},
			probe.Options{Compaction: first})
		if err != nil {
			return err
		}
		a, b := v.Answers[odd].Hash, v.Answers[(odd+1)%3].Hash
		if _, all := compared(v); !v.Hashed || !all || a.Revision != newest || a.Sum == b.Sum {
			return fmt.Errorf("hashes %v and %v", a, b)
		}
		return nil
	})
}
