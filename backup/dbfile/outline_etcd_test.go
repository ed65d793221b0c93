package dbfile_test

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/dbfile"
	"etcd-steward/integration/lab"
)

// TestOutlineOfLiveMembers: for each version of etcd, the outlines of a member's snapshots say what the files
// say. They have deletions, leases, large values, free pages, and finished and unfinished compactions. The
// last one is also compared with flipped bits.
func TestOutlineOfLiveMembers(t *testing.T) {
	lab.System(t)
	for i, version := range []string{"3.5", "3.6", "3.7"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			// With these flags, a compaction pauses for an hour after 1,200 records.
			prefix := map[bool]string{true: "--experimental-", false: "--"}[version == "3.5"]
			slow := []string{prefix + "compaction-batch-limit=1200", prefix + "compaction-sleep-interval=1h"}
			etcd := lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true, ExtraArgs: slow})
			w := &workload{t: t, cli: etcd.Client(t), rng: rand.New(rand.NewPCG(uint64(i), 7))}
			c := dbfile.NewComparison(t)
			var path string
			var data []byte
			for round := range 4 {
				changeAndCompact(w, round)
				path = w.save()
				data, _ = os.ReadFile(path)
				c.Ask(w.rng, w.rev, 6)
				if err := c.Compare(t, data); err != nil || c.Refused+c.Undecided > 0 {
					t.Fatalf("round %d: %d refused, %d undecided: %v", round, c.Refused, c.Undecided, err)
				}
			}
			finished, err := open(t, path).FinishedCompaction()
			if got := info(t, path); err != nil || finished == 0 || finished >= got.CompactRevision ||
				got.Leases == 0 {
				t.Errorf("%+v, compacted at %d (%v); want leases and an unfinished compaction", got, finished,
					err)
			}
			if c.OutlineSize > len(data)/4 {
				t.Errorf("an outline of %d bytes for a file of %d", c.OutlineSize, len(data))
			}
			compareFlipped(t, c, w, data)
		})
	}
}

// changeAndCompact lets the compaction of round 1 finish, and leaves that of round 3 unfinished.
func changeAndCompact(w *workload, round int) {
	for range []int{100, 50, 500, 100}[round] {
		w.step()
	}
	ctx := w.t.Context()
	granted, err := w.cli.Grant(ctx, 3600)
	if err == nil {
		_, err = w.cli.Put(ctx, "large", strings.Repeat("x", 1<<20>>round), clientv3.WithLease(granted.ID))
	}
	if err == nil && round == 1 {
		_, err = w.cli.Compact(ctx, w.rev-20, clientv3.WithCompactPhysical())
	}
	if err == nil && round == 3 {
		_, err = w.cli.Compact(ctx, w.rev-20)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// compareFlipped flips bits in the headers and elements of pages, and anywhere.
func compareFlipped(t *testing.T, c *dbfile.Comparison, w *workload, data []byte) {
	flips := 150
	if lab.Soaking() {
		flips = 2000
	}
	c.Ask(w.rng, w.rev, 1)
	var pages []int // in use or not, without overflow pages
	for id := range len(data) / 4096 {
		if binary.NativeEndian.Uint64(data[id*4096:]) == uint64(id) {
			pages = append(pages, id)
		}
	}
	for i := range flips {
		at := pages[w.rng.IntN(len(pages))]*4096 + w.rng.IntN([]int{16, 96, 4096}[i%3])
		bit := byte(1) << w.rng.IntN(8)
		data[at] ^= bit
		if err := c.Compare(t, data); err != nil {
			t.Fatalf("byte %d with %#x flipped: %v", at, bit, err)
		}
		data[at] ^= bit
	}
	t.Logf("%d flips in %d bytes: %d refused, %d undecided", flips, len(data), c.Refused, c.Undecided)
	if c.Refused == 0 {
		t.Error("no flipped bit was refused")
	}
}
