package recorder

import (
	"errors"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestLeasesAnew: leases that were read but not written before recording was resumed are written afterwards.
// If there are more leases than are remembered, no list is complete.
func TestLeasesAnew(t *testing.T) {
	for name, limit := range map[string]int{"all": 0, "too many": 3} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, lab.EtcdOptions{})
			var ids []int64
			for range 5 {
				resp, err := r.cli.Grant(t.Context(), 600)
				if err != nil {
					t.Fatal(err)
				}
				ids = append(ids, int64(resp.ID))
			}
			run := r.start(r.options(), func(rec *Recorder) { rec.book.limit = limit })
			run.has(SignalFirst)
			want := 5
			if limit > 0 {
				want = limit
			}
			lab.Eventually(t, 20*time.Second, "leases are listed", func() error {
				if n := run.Status().Leases; n != want {
					return errors.New(object.Revision(n).Hex())
				}
				return nil
			})
			run.mu.Lock()
			stored := len(run.stored)
			run.mu.Unlock()
			if stored > 0 {
				t.Skip("a segment took the leases before they could be lost")
			}
			// The turn is lost and taken again: the notes start again.
			run.Recorder.mu.Lock()
			run.known.located = false
			run.Recorder.mu.Unlock()
			r.c.Stop(0)
			r.c.Restart(t, 0)
			r.c.WaitHealthy(t)
			run.waitState(Recording)
			lab.Eventually(t, time.Minute, "leases are listed again", func() error {
				run.Recorder.mu.Lock()
				defer run.Recorder.mu.Unlock()
				n := 0
				for _, note := range run.notes {
					n += len(note.Leases.Leases)
				}
				if n < want {
					return fmt.Errorf("%d are", n)
				}
				return nil
			})
			run.waitStored(r.put(1))
			_ = run.stop()
			l := r.read(run.timeline())
			if len(l.leases) != want {
				t.Fatalf("%d of %d leases are in the log: %v", len(l.leases), want, l.leases)
			}
			if l.complete != (limit == 0) {
				t.Fatalf("complete is %v for %d of %d leases", l.complete, want, len(ids))
			}
		})
	}
}

// TestLeaseBurst has more leases than one round asks for. The others must not wait for the next listing.
func TestLeaseBurst(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{UnsafeNoFsync: true})
	const burst = leasesAsked + 10
	for range burst {
		if _, err := r.cli.Grant(t.Context(), 5000); err != nil {
			t.Fatal(err)
		}
	}
	o := r.options()
	o.LeasesEvery = time.Hour
	run := r.start(o)
	run.has(SignalFirst)
	lab.Eventually(t, 30*time.Second, "all TTLs are in the log", func() error {
		run.waitStored(r.put(1))
		if n := len(r.read(run.timeline()).leases); n != burst {
			return fmt.Errorf("%d of %d", n, burst)
		}
		return nil
	})
}

// TestLeasesOfCatchUp: a list of leases has the member's revision, however far the log lags.
func TestLeasesOfCatchUp(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{UnsafeNoFsync: true})
	run := r.start(r.options())
	run.has(SignalFirst)
	run.waitStored(r.put(1))
	_ = run.stop()
	present := object.Revision(r.put(3))
	run.book.listed = time.Time{}
	s := &session{r: run.Recorder, m: &member{cli: r.cli}}
	if err := s.noteLeases(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	if list := run.notes[len(run.notes)-1].Leases; !list.Complete || list.Revision != present {
		t.Errorf("%+v, want a complete list at revision %d", list, present)
	}
}

// TestLeaseOfLastWrite: the segment with a lease's first key has its TTL, although no other segment follows.
func TestLeaseOfLastWrite(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o := r.options()
	o.Flush, o.LeasesEvery = time.Millisecond, time.Hour
	run := r.start(o)
	run.has(SignalFirst)
	run.waitStored(r.put(1))
	for range 3 {
		lock, err := r.cli.Grant(t.Context(), 30)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := r.cli.Put(t.Context(), "leader", "a", clientv3.WithLease(lock.ID))
		if err != nil {
			t.Fatal(err)
		}
		run.waitStored(resp.Header.Revision)
		if got := r.read(run.timeline()).leases[int64(lock.ID)].Granted; got != 30 {
			t.Fatalf("the log has a TTL of %d, want 30", got)
		}
	}
}
