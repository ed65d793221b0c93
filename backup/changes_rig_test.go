package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// logged is a repository with the objects of a real recorder and real snapshots of a real etcd.
type logged struct {
	*rig
	timeline      object.Timeline
	first, second *object.Manifest
	last          object.Revision
}

// loggedRig records three rounds of changes, each with a proof at its end. There is a snapshot before the
// first one, a compaction in the second, and another snapshot after that.
func loggedRig(t *testing.T, version string) *logged {
	t.Helper()
	if testing.Short() {
		t.Skip("starts etcd")
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true})
	cli := etcd.Client(t)
	dir, st := directory(t)
	co := createOptions(t, st, etcd)
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	co.Spool.Recipients = []age.Recipient{id.Recipient()}
	rec, err := recorder.New(recorder.Options{
		Repo: co.Repo, Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: etcd.Endpoints()}},
		Recipients: co.Spool.Recipients,
		SpoolDir:   filepath.Join(t.TempDir(), "spool"), Host: "test", Flush: 200 * time.Millisecond,
		Progress:    200 * time.Millisecond,
		SegmentSize: 64 << 10, MarkEvery: 200 * time.Millisecond, ProofEvery: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- rec.Run(ctx) }()
	stop := func() { cancel(); <-done }
	through := func(rev int64) {
		t.Helper()
		lab.Eventually(t, time.Minute, fmt.Sprintf("revision %d is stored", rev), func() error {
			if s := rec.Status(); int64(s.Through) < rev {
				return fmt.Errorf("%s at %d: %s", s.State, s.Through, s.Problem)
			}
			return nil
		})
	}
	through(1)
	create := func() *object.Manifest {
		t.Helper()
		m, err := Create(t.Context(), co)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	r := &logged{rig: &rig{dir: dir, st: st, repo: co.Repo, id: id}}
	r.first = create()
	seed := lab.Seed(t)
	w := changestest.Workload{Client: cli, Seed: seed, Keys: 150, ValueMax: 400, Wide: 100, WideKeys: 50}
	var rev int64
	for bout := range 3 {
		if rev, err = w.Run(t.Context(), 250); err != nil {
			t.Fatal(err)
		}
		if bout == 1 {
			if _, err := cli.Compact(t.Context(), rev-60, clientv3.WithCompactPhysical()); err != nil {
				t.Fatal(err)
			}
		}
		through(rev)
		before := rec.Status().Proof
		rec.Prove()
		lab.Eventually(t, time.Minute, "a proof", func() error {
			if rec.Status().Proof == before {
				return errors.New("none yet")
			}
			return nil
		})
		if bout == 1 { // above the proof, so that its hash differs
			if _, err := cli.Put(t.Context(), "before", "1"); err != nil {
				t.Fatal(err)
			}
			r.second = create()
		}
	}
	put, err := cli.Put(t.Context(), "last", "1") // a proof is stored with the next segment
	if err != nil {
		t.Fatal(err)
	}
	through(put.Header.Revision)
	r.last, r.timeline = object.Revision(put.Header.Revision), rec.Status().Timeline
	stop()
	return r
}

// copy returns another repository with the same objects.
func (r *logged) copy(t *testing.T) *logged {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(dir, os.DirFS(r.dir)); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	twin := *r
	twin.rig = &rig{dir: dir, st: st, id: r.id}
	twin.repo = twin.open(t)
	return &twin
}

func (r *logged) segments(t *testing.T) []object.Segment {
	t.Helper()
	c, err := r.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return c.Segments
}

// holding returns the segment that contains a revision.
func (r *logged) holding(t *testing.T, rev object.Revision) object.Segment {
	t.Helper()
	for _, s := range r.segments(t) {
		if s.First <= rev && rev <= s.Last {
			return s
		}
	}
	t.Fatalf("no segment holds revision %d", rev)
	return object.Segment{}
}

// events returns the events and the proofs of a segment.
func (r *logged) events(t *testing.T, s object.Segment) (h changelog.Header, events []revision.Record,
	proofs []changelog.Proof,
) {
	t.Helper()
	seg, err := changelog.OpenSegment(t.Context(), r.repo, s, []age.Identity{r.id})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = seg.Close() }()
	for {
		rec, err := seg.Next()
		if errors.Is(err, io.EOF) {
			return seg.Header(), events, proofs
		}
		if err != nil {
			t.Fatal(err)
		}
		switch rec.Kind {
		case changelog.KindEvent:
			ev := rec.Event
			ev.Value = bytes.Clone(ev.Value)
			events = append(events, ev)
		case changelog.KindProof:
			proofs = append(proofs, rec.Proof)
		}
	}
}

// put stores a segment as a recorder would, with valid checksums.
func (r *logged) put(t *testing.T, h changelog.Header, events []revision.Record,
	proofs []changelog.Proof,
) object.Segment {
	t.Helper()
	return r.addSegment(t, h, events, proofs, true, time.Now())
}

// addSegment stores a segment that was closed at a given time.
func (r *rig) addSegment(t *testing.T, h changelog.Header, events []revision.Record, proofs []changelog.Proof,
	encrypted bool, at time.Time,
) object.Segment {
	t.Helper()
	var to []age.Recipient
	if encrypted {
		to = append(to, r.id.Recipient())
	}
	h.Events = int64(len(events))
	var obj bytes.Buffer
	w, err := changelog.NewSealWriter(&obj, to)
	if err != nil {
		t.Fatal(err)
	}
	enc, err := changelog.NewEncoder(w, h)
	if err != nil {
		t.Fatal(err)
	}
	mark := func(rev object.Revision, at time.Time) {
		mark := changelog.TimeMark{Revision: rev, Time: at}
		if err := enc.Add(&changelog.Record{Kind: changelog.KindTime, Time: mark}); err != nil {
			t.Fatal(err)
		}
	}
	mark(h.First-1, at.Add(-time.Millisecond)) // all events came at once, after an idle time
	for i := range events {
		if err := enc.Add(&changelog.Record{Kind: changelog.KindEvent, Event: events[i]}); err != nil {
			t.Fatal(err)
		}
	}
	mark(h.Last, at)
	for _, p := range proofs {
		if err := enc.Add(&changelog.Record{Kind: changelog.KindProof, Proof: p}); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(enc.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	s := object.Segment{
		Timeline: h.Timeline, First: h.First, Last: h.Last, ID: object.NewSnapshotID(at),
		Encrypted: encrypted,
	}
	s.Key = object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, encrypted)
	src := store.Source{
		Reader: bytes.NewReader(obj.Bytes()), Size: int64(obj.Len()),
		SHA256: sha256.Sum256(obj.Bytes()),
	}
	if err := r.repo.PutSegment(t.Context(), s, src); err != nil {
		t.Fatal(err)
	}
	return s
}

func (r *logged) remove(t *testing.T, s object.Segment) {
	t.Helper()
	if err := os.Remove(r.file(s.Key)); err != nil {
		t.Fatal(err)
	}
}
