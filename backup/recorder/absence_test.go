package recorder

import (
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
)

// newest returns the cluster's revision.
func (r *rig) newest() int64 {
	r.t.Helper()
	resp, err := r.cli.Get(r.t.Context(), "none")
	if err != nil {
		r.t.Error(err)
		return 1 << 62
	}
	return resp.Header.Revision
}

// writeUntil makes puts, deletions, transactions and leases until the cluster has at least a revision.
func (r *rig) writeUntil(seed uint64, rev int64) {
	var wg sync.WaitGroup
	for i := range uint64(32) {
		wg.Go(func() {
			w := &changestest.Workload{
				Client: r.cli, Seed: seed + i, Keys: 500, ValueMax: 60, TxnMax: 3, Leases: i == 0, TTL: 1,
			}
			for at := int64(0); at < rev; {
				var err error
				if at, err = w.Run(r.t.Context(), 1); err != nil {
					r.t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// mustContinue checks that the segments after a revision hold every later one up to `to` exactly once, as
// etcd has it. It returns the last revision in them.
func (r *rig) mustContinue(line object.Timeline, after, to int64) int64 {
	r.t.Helper()
	c, err := r.repo.Catalog(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	have := object.Revision(after)
	for _, s := range c.SegmentsOf(line) {
		if int64(s.Last) <= after {
			continue
		}
		if s.First != have+1 {
			r.t.Fatalf("a segment of revisions %d to %d follows revision %d", s.First, s.Last, have)
		}
		have = s.Last
	}
	if int64(have) < to {
		r.t.Fatalf("the log ends at revision %d, want %d", have, to)
	}
	r.mustEqual(r.segmentsFrom(line, object.Revision(after+1)), after+1, int64(have))
	return int64(have)
}

// prefer makes a recorder use a method for all but a few revisions, unless the method has failed. before is
// called ahead of the first round.
func prefer(how method, before func()) func(*Recorder) {
	before = sync.OnceFunc(before)
	return func(rec *Recorder) {
		rec.choose = func(b backlog) method {
			before()
			if how == byStagger && !b.noStagger || how == bySnapshot && !b.noSnapshot {
				return how
			}
			return bySingleWatch
		}
	}
}

// logged returns options whose log can be searched, and is printed if the test fails.
func (r *rig) logged(o Options) (Options, *lines) {
	log := &lines{}
	o.Log = slog.New(slog.NewTextHandler(log, nil))
	r.t.Cleanup(func() {
		if all := log.with(); r.t.Failed() {
			r.t.Log(all[max(0, len(all)-40):])
		}
	})
	return o, log
}

// mustBeUntroubled fails if the recorder has seen a gap, another history, or omitted revisions.
func (run *running) mustBeUntroubled() {
	run.t.Helper()
	if run.got(SignalGap)+run.got(SignalEnded)+run.got(SignalHealed) > 0 {
		run.t.Fatalf("signals %+v", run.signals)
	}
}

// TestAbsences: after each of many absences, the log has every revision exactly once, as etcd's own client
// reads it. Meanwhile the cluster is written to or compacted, or the recorder is stopped again.
func TestAbsences(t *testing.T) {
	lab.System(t)
	each := 7
	if lab.Soaking() {
		each = 334
	}
	for _, version := range lab.SoakVersions() {
		t.Run(version, func(t *testing.T) {
			r := newRig(t, lab.EtcdOptions{Version: version})
			o, log := r.logged(r.patientOptions())
			o.Flush, o.Progress = 50*time.Millisecond, 50*time.Millisecond
			rng := rand.New(rand.NewPCG(lab.Seed(t), 1))
			run := r.start(o)
			run.has(SignalFirst)
			have := r.put(3)
			run.waitStored(have)
			_ = run.stop()
			first := rng.IntN(int(disturbances))
			for i := range each {
				how := []method{byStagger, bySnapshot, byStagger}[i%3]
				// They take turns, so that no seed stops every round of a method.
				meanwhile := disturbance(first+i) % disturbances
				rounds := func(msg string) int { return len(log.with(msg, string(how))) }
				begun, finished := rounds("catching up"), rounds("missing revisions read")
				have = r.absence(o, rng, how, meanwhile, run.timeline(), have)
				if failed := log.with("catch-up method failed"); len(failed) > 0 {
					t.Fatalf("absence %d: %q", i, failed)
				}
				// A recorder that is stopped may leave so little that the next one needs no round.
				if rounds("catching up") == begun ||
					rounds("missing revisions read") == finished && meanwhile != withRestart {
					t.Fatalf("absence %d was not read with %s", i, how)
				}
				if (i+1)%10 == 0 {
					t.Logf("etcd %s: %d absences, %d revisions compared", version, i+1, have)
				}
			}
		})
	}
}

// A disturbance is an event during a catch-up.
type disturbance int

const (
	withWrites disturbance = iota
	withCompaction
	withRestart
	undisturbed
	disturbances // their number
)

// absence writes while no recorder runs, has one catch up, and checks the log. It returns the log's end.
func (r *rig) absence(o Options, rng *rand.Rand, how method, meanwhile disturbance, line object.Timeline,
	have int64,
) int64 {
	r.t.Helper()
	missing := fewRevisions + 10 + rng.Int64N(1200)
	if rng.IntN(10) == 0 {
		missing *= 3
	}
	r.writeUntil(rng.Uint64(), have+missing)
	o.SegmentSize = 16 << 10 << rng.IntN(8)
	whole := []int{wholeMax, wholeMax, 32 << 10}[rng.IntN(3)] // the last needs fragments
	began := make(chan struct{})
	run := r.start(o, prefer(how, func() { close(began) }), func(rec *Recorder) { rec.whole = whole })
	select {
	case <-began:
	case <-time.After(2 * time.Minute):
		r.t.Fatalf("no catch-up: %+v", run.Status())
	}
	moment := time.After(time.Duration(rng.IntN(150)) * time.Millisecond)
	switch meanwhile {
	case undisturbed:
	case withWrites:
		r.writeUntil(rng.Uint64(), r.newest()+rng.Int64N(800))
	case withCompaction: // up to the last recorded revision, which can still be compared
		<-moment
		r.compact(have)
	case withRestart:
		<-moment
		_ = run.stop()
		run.mustBeUntroubled()
		run = r.start(o, prefer(how, func() {}))
	}
	last := r.put(1)
	run.waitStored(last)
	_ = run.stop()
	run.mustBeUntroubled()
	have = r.mustContinue(line, have, last)
	r.compact(have - 1) // keeps the database small
	return have
}

func (r *rig) compact(rev int64) {
	if _, err := r.cli.Compact(r.t.Context(), rev); err != nil {
		r.t.Error("compact:", err)
	}
}
