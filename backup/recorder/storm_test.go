package recorder

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
)

// stormSteps is the minimum number of faults; STEWARD_SOAK asks for more.
const stormSteps = 8

// TestStorm: while a cluster works, the recorder is killed, the store disappears and returns, members die and
// restart, and history is compacted. In the end the log is complete from its first revision on, and replays
// to the cluster's keys.
func TestStorm(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{Members: 3})
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	spool, away := t.TempDir(), false
	move := func() {
		from, to := r.dir, r.dir+".away"
		if away {
			from, to = to, from
		}
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
		away = !away
	}
	child := r.child(t, spool, "quick")
	lab.Eventually(t, 30*time.Second, "the recorder begins", func() error {
		c, err := r.repo.Catalog(t.Context())
		if err == nil && len(c.Recorded) == 0 {
			err = errors.New("no mark")
		}
		return err
	})
	rev := r.put(1)
	lab.Eventually(t, 30*time.Second, "the first segment", func() error { return r.reached(rev) })
	w := &changestest.Workload{
		Client: r.cli, Seed: rng.Uint64(), Leases: true, TTL: 2, Wide: 200,
		Compact: 60, CompactKeep: 5000,
	}
	catchUp := func() {
		if away {
			move()
		}
		rev = r.put(1)
		t.Log("catching up:", r.reached(rev))
		lab.Eventually(t, 60*time.Second, "everything is stored", func() error { return r.reached(rev) })
	}
	until := time.Now().Add(changestest.Soak(t, time.Millisecond))
	for step := 0; step < stormSteps || time.Now().Before(until); step++ {
		if _, err := w.Run(t.Context(), 20+rng.IntN(60)); err != nil {
			t.Fatal(err)
		}
		// Slow recorders are killed before they store anything, until compaction causes a gap.
		if r.put(1)-rev > w.CompactKeep/2 {
			catchUp()
		}
		switch rng.IntN(4) {
		case 0:
			move()
		case 1:
			r.disturb(&running{Recorder: &Recorder{openLog: openLog{queue: &queue{}, reporter: &reporter{}}}},
				rng)
		default:
			child.Kill()
			child = r.child(t, spool, "quick")
		}
	}
	catchUp()
	child.Kill()
	c, err := r.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l := r.read(c.Segments[0].Timeline)
	t.Logf("%d segments, revisions %d to %d", len(l.segments), l.from, l.to)
	r.replay(l, rev)
}

// reached reports whether a revision is in the store.
func (r *rig) reached(rev int64) error {
	c, err := r.repo.Catalog(r.t.Context())
	if err != nil {
		return err
	}
	var last object.Revision
	for _, s := range c.Segments {
		last = max(last, s.Last)
	}
	if int64(last) < rev {
		return fmt.Errorf("the store has revision %d of %d", last, rev)
	}
	return nil
}

// TestHuge: the deletion of 150,000 keys is one revision of one segment.
func TestHuge(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.EtcdOptions{ExtraArgs: []string{"--max-txn-ops", "20000"}})
	run := r.start(r.options())
	first := run.has(SignalFirst)
	const n = 150000
	if err := changestest.Fill(t.Context(), r.cli, "/huge/", n, 15000); err != nil {
		t.Fatal(err)
	}
	// On a busy machine etcd takes longer than it lets a client wait: a later attempt finds no keys.
	var deleted object.Revision
	lab.Eventually(t, 2*time.Minute, "all keys are deleted", func() error {
		resp, err := r.cli.Delete(t.Context(), "/huge/", clientv3.WithPrefix())
		if err == nil {
			deleted = object.Revision(resp.Header.Revision)
		}
		return err
	})
	last := r.put(1)
	run.waitStored(last)
	_ = run.stop()
	l := r.read(run.timeline())
	if l.from != first.To+1 {
		t.Fatalf("the log begins at %d", l.from)
	}
	if got := len(l.records[deleted]); got != n {
		t.Fatalf("%d tombstones, want %d", got, n)
	}
	r.replay(l, last)
}
