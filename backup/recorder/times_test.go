package recorder

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/sim/memstore"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// A timedMember knows when each of its revisions was written. It can stall, and its watch can lag.
type timedMember struct {
	quietMember
	mu      sync.Mutex
	written []time.Time // by revision
	stalled atomic.Bool
	lag     atomic.Int64
}

func (m *timedMember) write() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.written = append(m.written, time.Now())
	m.rev.Store(int64(len(m.written) - 1))
}

func (m *timedMember) revisionAt(at time.Time) object.Revision {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, _ := slices.BinarySearchFunc(m.written, at.Add(1), time.Time.Compare)
	return object.Revision(n - 1)
}

const (
	memberTick = 50 * time.Millisecond
	timedFlush = 4 * time.Second
)

func (m *timedMember) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	for m.stalled.Load() {
		time.Sleep(memberTick)
	}
	return m.quietMember.Range(ctx, r)
}

// Watch sends at most ten revisions at a time, so that a catch-up takes a while.
func (m *timedMember) Watch(s pb.Watch_WatchServer) error {
	req, err := s.Recv()
	if err != nil {
		return err
	}
	var isAsked atomic.Bool
	go func() {
		for _, err := s.Recv(); err == nil; _, err = s.Recv() {
			isAsked.Store(true)
		}
	}()
	next := req.GetCreateRequest().StartRevision
	err = s.Send(&pb.WatchResponse{Header: m.header(), Created: true})
	for ; err == nil && s.Context().Err() == nil; time.Sleep(memberTick) {
		to := min(next+9, int64(m.revisionAt(time.Now().Add(-time.Duration(m.lag.Load())))))
		switch header := m.header(); {
		case m.stalled.Load():
		case next <= to:
			err, next = s.Send(m.events(next, to)), to+1
		case next > header.Revision && isAsked.Swap(false):
			err = s.Send(&pb.WatchResponse{Header: header, WatchId: -1})
		}
	}
	return err
}

// A timedCluster is a member, its store, and one recorder at a time, in simulated time.
type timedCluster struct {
	*testing.T
	member *timedMember
	bucket *memstore.Bucket
	repo   *repo.Repo
	reach  func(context.Context) (*member, error)
	stop   func()
}

func newTimedCluster(t *testing.T, server func(*timedMember) memberServer) *timedCluster {
	c := &timedCluster{
		T: t, member: &timedMember{written: make([]time.Time, 5)}, bucket: memstore.New(memstore.Options{}),
	}
	c.member.write()
	t.Cleanup(func() { time.Sleep(time.Second) }) // the watches end
	c.reach = serveMember(t, server(c.member))
	c.repo = forge.Must(repo.Open(t.Context(), c.bucket.Direct(), "main")).TrustingAnybody()
	if err := c.repo.Admit(t.Context(), 7, time.Now()); err != nil {
		t.Fatal(err)
	}
	return c
}

// takeSnapshot stores a manifest of the member as it is now.
func (c *timedCluster) takeSnapshot(authRevision uint64, authEnabled bool) {
	line := object.Timeline{Cluster: 7, Cut: 1}
	m, data := repotest.NewManifest(line, object.Revision(c.member.rev.Load()), time.Now())
	m.Source.RaftTerm, m.Database.Keys = 2, 0
	m.Database.AuthRevision, m.Database.AuthEnabled = authRevision, authEnabled
	err := c.repo.PutData(c.Context(), m, repotest.Source(data))
	if err := errors.Join(err, c.repo.PutManifest(c.Context(), m)); err != nil {
		c.Fatal(err)
	}
}

// start returns once a recorder whose clock is off has caught up.
func (c *timedCluster) start(off time.Duration, signal func(Signal)) {
	r := forge.Must(New(Options{
		Repo: c.repo, Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: []string{"timed"}}},
		SpoolDir: c.TempDir(), Host: "test", ProofEvery: -1, Flush: timedFlush, Signal: signal,
		Now: func() time.Time { return time.Now().Add(off) },
	}))
	r.reach = c.reach
	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(ctx) })
	c.stop = func() { cancel(); running.Wait() }
	c.Cleanup(c.stop)
	for s := r.Status(); s.State != Recording || int64(s.Received) < c.member.rev.Load(); s = r.Status() {
		time.Sleep(memberTick)
	}
}

type period struct{ from, to time.Time }

func (p period) has(at time.Time) bool { return !at.Before(p.from) && !at.After(p.to) }

// A timedHistory is a random life of a timedCluster.
type timedHistory struct {
	*timedCluster
	random *rand.Rand
	story  []string
	// faults are the periods in which a time may be refused. misdated are the false dates.
	faults, misdated []period
}

func (h *timedHistory) within(most time.Duration) time.Duration {
	return time.Duration(h.random.Int64N(int64(most)))
}

// work writes at least once, with pauses of a random scale.
func (h *timedHistory) work(d time.Duration) {
	scale := []time.Duration{100 * time.Millisecond, time.Second, 8 * time.Second}[h.random.IntN(3)]
	for end := time.Now().Add(d); time.Now().Before(end); {
		h.member.write()
		time.Sleep(min(h.within(scale), time.Until(end)))
	}
}

func (h *timedHistory) playFault() {
	began, d := time.Now(), time.Second+h.within(8*time.Second)
	tell := func(what any) { h.story = append(h.story, fmt.Sprint(began.Format("04:05.0 "), what, " for ", d)) }
	switch h.random.IntN(5) {
	case 0:
		tell("outage")
		h.stop()
		h.work(d)
		h.start(0, nil)
	case 1:
		tell("stall")
		h.member.stalled.Store(true)
		h.work(d)
		h.member.stalled.Store(false)
	case 2:
		tell("lag")
		h.member.lag.Store(int64(3 * time.Second))
		h.work(d)
		h.member.lag.Store(0)
	case 3: // an outage without writes is no fault
		tell("idle outage")
		time.Sleep(time.Second)
		h.stop()
		time.Sleep(d)
		h.start(0, nil)
		time.Sleep(time.Second)
		return
	default:
		const day = 24 * time.Hour
		offsets := []time.Duration{-400 * day, -day, -90 * time.Second, 90 * time.Second, 400 * day}
		off := offsets[h.random.IntN(len(offsets))]
		tell(off)
		h.member.write() // the idle time before a wrong clock has no end
		time.Sleep(memberTick)
		h.stop()
		h.start(off, nil)
		h.work(d / 2)
		h.stop()
		h.misdated = append(h.misdated,
			period{began.Add(off - 5*time.Second), time.Now().Add(off + time.Second)})
		h.start(0, nil)
	}
	h.faults = append(h.faults, period{began.Add(-time.Second), time.Now().Add(2 * time.Second)})
}

// copied returns the repository as in a copy, where the store's times say nothing.
func (h *timedHistory) copied() *repo.Repo {
	time.Sleep(time.Hour)
	to := memstore.New(memstore.Options{}).Direct()
	for _, key := range repotest.KeysOf(h.T, h.bucket.Direct()) {
		repotest.PutRaw(h.T, to, key, repotest.GetRaw(h.T, h.bucket.Direct(), key))
	}
	return forge.Must(repo.Open(h.Context(), to, "main")).TrustingAnybody()
}

func (h *timedHistory) check(r *repo.Repo, whole period, excused []period) {
	catalog := forge.Must(r.Catalog(h.Context()))
	for at := whole.from; at.Before(whole.to); at = at.Add(h.within(4 * time.Second)) {
		l, err := point.Locate(h.Context(), r, point.Point{Time: at}, point.Options{Catalog: catalog})
		least, most := h.member.revisionAt(at.Add(-time.Second)), h.member.revisionAt(at.Add(time.Second))
		switch {
		case err == nil && (l.Revision < least || l.Revision > most):
			h.Fatalf("%s: revision %d, want %d to %d\n%q", at, l.Revision, least, most, h.story)
		case err == nil:
		case fail.ExitCode(err) != fail.Unsafe ||
			!slices.ContainsFunc(excused, func(p period) bool { return p.has(at) }):
			h.Fatalf("%s: %v\n%q", at, err, h.story)
		}
	}
}

// TestTimesNeedEvidence: whatever happens to the recorder and its clock, a time gives the revision that the
// cluster had within a second of it, or is refused. Only the time of a fault is refused.
func TestTimesNeedEvidence(t *testing.T) {
	seed := lab.Seed(t)
	for round := range lab.Rounds(12) {
		synctest.Test(t, func(t *testing.T) {
			h := &timedHistory{
				timedCluster: newTimedCluster(t, func(m *timedMember) memberServer { return m }),
				random:       rand.New(rand.NewPCG(seed, round)),
			}
			h.start(0, nil)
			h.takeSnapshot(1, false)
			began := time.Now().Add(time.Second)
			time.Sleep(time.Second)
			for range 4 {
				h.work(40 * time.Second)
				time.Sleep(h.within(20 * time.Second))
				if round > 0 {
					h.playFault()
				}
			}
			h.work(40 * time.Second)
			whole := period{began, time.Now()}
			time.Sleep(10 * time.Second)
			h.stop()
			h.check(h.repo, whole, h.faults)
			h.check(h.copied(), whole, append(h.faults, h.misdated...))
		})
	}
}
