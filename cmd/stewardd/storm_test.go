package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
)

// storm is a cluster under load, and everything around it that dies and comes back.
type storm struct {
	*rig
	rng     *rand.Rand
	daemons []*stewardd
	away    bool // the store
	down    int  // the stopped member; -1 if all run

	mu    sync.Mutex
	rev   int64
	notes []note
	err   error
}

// note is a HashKV that a member reported.
type note struct {
	rev, compact int64
	hash         uint32
}

// TestStorm writes to a cluster at random and compacts it while three daemons record it. Daemons are killed,
// stopped and restarted at random, and so are the S3 server and the members. In the end, every revision from
// the first full snapshot on must be restorable, without a gap, with the HashKV that members reported.
// STEWARD_SEED repeats the choices, STEWARD_SOAK sets the duration.
func TestStorm(t *testing.T) {
	lab.System(t)
	r := newRigOf(t, lab.S3Options{}, lab.EtcdOptions{Members: 3})
	s := &storm{rig: r, rng: rand.New(rand.NewPCG(lab.Seed(t), 0x5708)), down: -1}
	for i := range 3 {
		s.daemons = append(s.daemons, r.start(settings{
			name: fmt.Sprint("master", i), schedule: "@every 10s",
			changes: "flush: 1s, segment: 256KiB",
		}))
	}
	recording(t, 30*time.Second, s.daemons...)
	lab.Eventually(t, 30*time.Second, "the first full snapshot", func() error {
		if len(r.catalog("").Backups()) == 0 {
			return errors.New("none yet")
		}
		return nil
	})
	first := int64(r.catalog("").Backups()[0].Revision)

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	w := &changestest.Workload{
		Client: s.cli, Seed: s.rng.Uint64(), Leases: true, TTL: 2, Wide: 150,
		WideKeys: 500,
	}
	wg.Go(func() { s.work(ctx, w) })
	for until := time.Now().Add(changestest.Soak(t, 20*time.Second)); time.Now().Before(until); {
		s.strike()
		pause := time.Duration(100+s.rng.IntN(900)) * time.Millisecond
		<-time.After(pause) // the pace of the storm, not a wait for an event
		s.note()
	}
	cancel()
	wg.Wait()
	last := s.calm(first)
	s.judge(first, last)
}

// work writes until ctx ends.
func (s *storm) work(ctx context.Context, w *changestest.Workload) {
	for ctx.Err() == nil {
		rev, err := w.Run(ctx, 5)
		s.mu.Lock()
		s.rev = max(s.rev, rev)
		if ctx.Err() == nil {
			s.err = errors.Join(s.err, err)
		}
		s.mu.Unlock()
		select {
		case <-time.After(20 * time.Millisecond): // limits the rate
		case <-ctx.Done():
		}
	}
}

// compact removes only history that is already in the log: history that etcd compacts before it was recorded
// is a legitimate gap. A full snapshot may be far ahead of the log if all daemons were killed.
func (s *storm) compact() {
	if s.away {
		return
	}
	c := s.catalog("")
	at := int64(changelog.Windows(changelog.SnapshotsOf(c), c.Segments)[0].To) - int64(s.rng.IntN(300))
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
	defer cancel()
	if _, err := s.cli.Compact(ctx, max(at, 1)); err != nil {
		s.t.Logf("compact at %d: %v", at, err)
	}
}

// strike breaks one thing, or repairs one.
func (s *storm) strike() {
	s.t.Helper()
	switch d := s.daemons[s.rng.IntN(len(s.daemons))]; s.rng.IntN(7) {
	case 0, 1:
		d.Kill()
		d.spawn()
	case 2:
		d.Stop()
		d.spawn()
	case 3:
		if s.away = !s.away; s.away {
			s.s3.Kill()
		} else {
			s.s3.Restart()
		}
	case 4:
		s.compact()
	default:
		if s.down >= 0 {
			s.etcd.Restart(s.t, s.down)
			s.etcd.WaitHealthy(s.t, s.down)
			s.down = -1
			return
		}
		s.down = s.rng.IntN(3)
		if s.rng.IntN(2) == 0 {
			s.etcd.Kill(s.down)
		} else {
			s.etcd.Stop(s.down)
		}
	}
}

// note records the hash of a running member at a recent revision.
func (s *storm) note() {
	s.mu.Lock()
	rev := s.rev - int64(s.rng.IntN(200))
	s.mu.Unlock()
	if rev <= 0 {
		return
	}
	member := (s.down + 1 + s.rng.IntN(2)) % 3
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
	defer cancel()
	resp, err := s.cli.HashKV(ctx, s.etcd.Endpoint(member), rev)
	if err != nil {
		return // without a leader, lagging, or compacted: retried later
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notes = append(s.notes, note{rev, max(0, resp.CompactRevision), resp.Hash})
}

// calm restores everything and waits until all changes are stored. A full snapshot of the last revision is
// not enough: it would make a log that is behind look like one with a hole.
func (s *storm) calm(first int64) int64 {
	s.t.Helper()
	if s.away {
		s.s3.Restart()
	}
	if s.down >= 0 {
		s.etcd.Restart(s.t, s.down)
	}
	s.etcd.WaitHealthy(s.t)
	last := s.put(1)
	lab.Eventually(s.t, 90*time.Second, "everything is stored", func() error {
		if w := s.held(""); int64(w.To) < last || int64(w.From) > first {
			mark, _, err := s.repo("").Marks().Recorded(s.t.Context(), w.Timeline)
			return errors.Join(err, fmt.Errorf("revisions %d to %d of %s can be restored, want %d to %d; gaps: %+v",
				w.From, w.To, w.Timeline, first, last, mark.Gaps))
		}
		return nil
	})
	// The storm may have prevented every full snapshot but the first, and the log is proven by later ones.
	lab.Eventually(s.t, 90*time.Second, "a full snapshot of the end", func() error {
		backups := s.catalog("").Backups()
		if newest := int64(backups[len(backups)-1].Revision); newest < last {
			return fmt.Errorf("the newest is of revision %d, want %d", newest, last)
		}
		return nil
	})
	for _, d := range s.daemons {
		d.Stop()
	}
	return last
}

// judge checks the restored revisions.
func (s *storm) judge(first, last int64) {
	s.t.Helper()
	if s.err != nil {
		s.t.Errorf("the workload failed: %v", s.err)
	}
	c := s.catalog("")
	if w := s.held(""); int64(w.From) > first || int64(w.To) < last {
		s.t.Fatalf("revisions %d to %d can be restored, want %d to %d", w.From, w.To, first, last)
	}
	mark, ok, err := s.repo("").Marks().LatestRecorded(s.t.Context())
	if err != nil || !ok || len(mark.Gaps) > 0 || int64(mark.Highest) < last {
		s.t.Errorf("the mark is %+v (%t, %v), want no gaps and at least revision %d", mark, ok, err, last)
	}
	compared := 0
	for _, n := range append(s.notes, note{rev: first}, note{rev: last}) {
		if n.rev >= first && s.restored(n) {
			compared++
		}
	}
	s.verified()
	s.t.Logf("revisions %d to %d in %d segments and %d full snapshots; %d of %d hashes compared", first, last,
		len(c.Segments), len(c.Backups()), compared, len(s.notes))
	if compared < min(3, len(s.notes)/2) {
		s.t.Errorf("only %d of %d noted hashes could be compared", compared, len(s.notes))
	}
}

// verified checks that a verification finds no hole and no contradicting overlap, and that the log leads from
// the first full snapshot to the hashes of all later ones.
func (s *storm) verified() {
	s.t.Helper()
	rep, err := verify.Run(s.t.Context(), verify.Options{
		Repo: s.repo(""), All: true, Identities: []age.Identity{s.identity}, Scratch: s.t.TempDir(),
		Host: "test",
		Boot: func(context.Context, string, *object.Manifest) (float64, error) { return 1, nil },
	})
	if err != nil {
		s.t.Fatal(err)
	}
	if !rep.OK || len(rep.Changes) != 1 || rep.Changes[0].Proofs == 0 {
		s.t.Errorf("verify: ok %t, changes %+v, documents %+v", rep.OK, rep.Changes, rep.DamagedDocuments)
		return
	}
	s.t.Logf("verify: %d segments, %d hashes equal, notes %q", rep.Changes[0].Segments, rep.Changes[0].Proofs,
		rep.Changes[0].Notes)
}

// restored restores a revision, and compares its hash with the member's. It returns false if the snapshot is
// compacted further than the member was, so that they cannot be compared.
func (s *storm) restored(n note) bool {
	s.t.Helper()
	at, err := point.Locate(s.t.Context(), s.repo(""), point.Point{Revision: object.Revision(n.rev)},
		point.Options{Identities: []age.Identity{s.identity}})
	if err != nil {
		s.t.Errorf("revision %d: %v", n.rev, err)
		return false
	}
	path := filepath.Join(s.t.TempDir(), "db")
	if _, err := at.Materialise(s.t.Context(), point.MaterialiseOptions{Path: path}); err != nil {
		s.t.Errorf("restore revision %d: %v", n.rev, err)
		return false
	}
	if n.hash == 0 || int64(at.Snapshot.Database.CompactRevision) > n.compact {
		return false
	}
	db, err := dbfile.Open(path)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = db.Close() }()
	hash, err := db.HashKV(s.t.Context(), object.Revision(n.rev), object.Revision(n.compact))
	if err != nil || hash != n.hash {
		s.t.Errorf("revision %d has the hash %08x (%v) after a restore, the member had %08x, compacted at %d",
			n.rev, hash, err, n.hash, n.compact)
	}
	return true
}
