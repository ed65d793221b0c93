package recorder

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// spooled writes n revisions while the store is unreachable, stops the recorder, and returns their records.
func (r *rig) spooled(run *running, n int) (first, last int64, want []storedRecord) {
	r.t.Helper()
	r.down.Store(true)
	first = r.put(1)
	last = r.put(n - 1)
	lab.Eventually(r.t, 20*time.Second, "the revisions are received", func() error {
		if s := run.Status(); s.Received < object.Revision(last) || s.UploadFailures == 0 {
			return errors.New(s.Received.Hex())
		}
		return nil
	})
	_ = run.stop()
	want, err := readLate(r.t.Context(), r.cli, first, last)
	if err != nil {
		r.t.Fatal(err)
	}
	return first, last, want
}

// mustHold fails the test unless the timeline's log holds exactly these records from first to last, and none
// after them.
func (r *rig) mustHold(t object.Timeline, first, last int64, want []storedRecord) {
	r.t.Helper()
	l := r.read(t)
	var got []storedRecord
	for rev := first; rev <= last; rev++ {
		got = append(got, l.records[object.Revision(rev)]...)
	}
	if l.to != object.Revision(last) || len(got) != len(want) {
		r.t.Fatalf("the log of %s ends at %d with %d records, want %d with %d", t, l.to, len(got), last,
			len(want))
	}
	for i := range want {
		if got[i] != want[i] {
			r.t.Fatalf("record %d: got %s = %x, want %s = %x", i, got[i].Key, got[i].Value, want[i].Key,
				want[i].Value)
		}
	}
}

// nextTimeline waits until the recorder is on the timeline after the given one, and records there.
func (r *rig) nextTimeline(run *running, one object.Timeline) {
	r.t.Helper()
	lab.Eventually(r.t, 30*time.Second, "the next timeline", func() error {
		if got := run.timeline(); got.Cut != one.Cut+1 {
			return errors.New(got.String() + " " + run.Status().Problem)
		}
		return nil
	})
	run.waitState(Recording)
	last := r.put(3)
	run.waitStored(last)
	_ = run.stop()
	l := r.read(run.timeline())
	r.mustEqual(l, int64(l.from), last)
}

// TestHistoryGoesBackWithoutStore: the history was cut while both recorder and store were down, and has grown
// past the end of the spool. The spool's own mark reveals it, whether or not the store is back.
func TestHistoryGoesBackWithoutStore(t *testing.T) {
	for name, back := range map[string]bool{"store away": false, "store back": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, lab.EtcdOptions{})
			o := r.options()
			run := r.start(o)
			run.has(SignalFirst)
			run.waitStored(r.put(5))
			copied := r.copyData()
			run.waitStored(r.put(1))
			one := run.timeline()
			first, last, want := r.spooled(run, 10)
			r.goBack(copied)
			if now := r.put(30); now <= last {
				t.Fatalf("revision %d has not grown past %d", now, last)
			}
			r.down.Store(!back)
			run = r.start(o)
			if s := run.has(SignalEnded); !s.NeedFull || s.Timeline != one {
				t.Fatalf("got %+v", s)
			}
			if !back {
				// Its end outlives the process as well.
				_ = run.stop()
				r.put(1)
				run = r.start(o)
				lab.Eventually(t, 20*time.Second, "it waits for the store", func() error {
					if s := run.Status(); s.State != Reconnecting {
						return errors.New(string(s.State))
					}
					return nil
				})
			}
			r.down.Store(false)
			r.nextTimeline(run, one)
			r.mustHold(one, first, last, want)
			rec, _, err := r.repo.Marks().Recorded(t.Context(), one)
			if err != nil || rec.Ended == "" {
				t.Fatalf("mark %+v (%v)", rec, err)
			}
			emptySpool(t, o.SpoolDir)
		})
	}
}

// TestSpoolWithoutEnd: if the spool lacks its mark, the name of its last segment is evidence enough.
func TestSpoolWithoutEnd(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o := r.options()
	run := r.start(o)
	run.has(SignalFirst)
	run.waitStored(r.put(5))
	r.spooled(run, 5)
	if err := os.Remove(filepath.Join(o.SpoolDir, spoolEndName)); err != nil {
		t.Fatal(err)
	}
	run = r.start(o)
	run.waitState(Recording)
	last := r.put(5)
	r.down.Store(false)
	run.waitStored(last)
	_ = run.stop()
	l := r.read(run.timeline())
	r.mustEqual(l, int64(l.from), last)
	if run.got(SignalGap)+run.got(SignalEnded)+run.got(SignalUnproven) != 0 {
		t.Fatalf("signals %+v", run.signals)
	}
}

// TestHeldBack: segments that were recorded without the store become a fork if the store contradicts them.
func TestHeldBack(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o := r.options()
	run := r.start(o)
	run.has(SignalFirst)
	run.waitStored(r.put(5))
	one := run.timeline()
	first, last, _ := r.spooled(run, 5)
	copied := r.copyData()
	// Another daemon gets further.
	r.down.Store(false)
	other := r.start(r.options())
	other.waitState(Recording)
	last = max(last, r.put(5))
	other.waitStored(last)
	_ = other.stop()
	want, err := readLate(t.Context(), r.cli, first, last)
	if err != nil {
		t.Fatal(err)
	}
	r.down.Store(true)
	r.goBack(copied)
	now := r.put(30)
	run = r.start(o)
	lab.Eventually(t, 20*time.Second, "it records without the store", func() error {
		if s := run.Status(); s.Received < object.Revision(now) || s.Waiting < 2 {
			return errors.New(s.Received.Hex())
		}
		return nil
	})
	r.down.Store(false)
	run.has(SignalEnded)
	r.nextTimeline(run, one)
	r.mustHold(one, first, last, want)
	c, err := r.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	isKept := func(s object.Segment) bool {
		return object.IsForkOf(one, s.Timeline) && s.Holds(object.Revision(now))
	}
	if !slices.ContainsFunc(c.Segments, isKept) {
		t.Fatalf("the other history is not kept: %v", c.Segments)
	}
}
