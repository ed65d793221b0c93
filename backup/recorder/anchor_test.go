package recorder

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"testing"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
)

// publish stores a snapshot's manifest and notes, for the cluster's newest revision. The recorder does not
// read the data.
func (r *rig) publish(t object.Timeline, rev int64, auth uint64) {
	r.t.Helper()
	data := bytes.Repeat([]byte{1}, 400)
	id := object.NewSnapshotID(time.Now())
	m := &object.Manifest{
		ID: id, Cluster: "test", Timeline: t,
		Database: object.Database{Revision: object.Revision(rev), Size: 512, AuthRevision: auth},
		Source:   object.Source{Quorum: true, RaftTerm: 1, Host: "test"},
		Object: object.DataObject{
			Key: object.DataKey(t, object.Revision(rev), id, true), Size: 400, SHA256: sha256.Sum256(data),
			Recipients: []string{"age1test"},
			BlockSize:  1 << 20, Blocks: []object.Block{{Size: 200}},
		},
	}
	r.describe(m)
	if err := r.repo.PutData(r.t.Context(), m, store.Source{
		Reader: bytes.NewReader(data), Size: 400,
		SHA256: m.Object.SHA256,
	}); err != nil {
		r.t.Fatal(err)
	}
	if err := r.repo.PutManifest(r.t.Context(), m); err != nil {
		r.t.Fatal(err)
	}
}

// describe completes a manifest from a real snapshot, and stores the facts of that.
func (r *rig) describe(m *object.Manifest) {
	ctx := r.t.Context()
	member := snapshot.Member{Endpoint: r.c.Endpoints()[0], ClusterID: m.Timeline.Cluster}
	status, err := r.cli.Status(ctx, member.Endpoint)
	if err != nil {
		r.t.Fatal(err)
	}
	member.ID = status.Header.MemberId
	s, err := snapshot.Stream(ctx, r.options().Cluster, member,
		snapshot.SpoolOptions{Dir: r.t.TempDir(), Unsealed: true})
	if err != nil {
		r.t.Fatal(err)
	}
	err = dbfile.Read(s.Path(), func(f *dbfile.File) error {
		info, infoErr := f.Info(ctx)
		m.Database.Keys, m.Database.HashKV = info.Keys, info.HashKV
		m.Database.CompactRevision = info.CompactRevision
		reading, readErr := timeline.ReadSnapshot(ctx, f, timeline.Past{})
		h, err := timeline.ReadHistory(ctx, r.repo, &repo.Catalog{})
		return errors.Join(infoErr, readErr, err, h.NoteReading(ctx, m.Timeline, reading))
	})
	if err = errors.Join(err, s.Close()); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) clusterID() object.ClusterID {
	r.t.Helper()
	resp, err := r.cli.Get(r.t.Context(), "x")
	if err != nil {
		r.t.Fatal(err)
	}
	return object.ClusterID(resp.Header.ClusterId)
}

// TestKilledAtFirst: a recorder that ends before it has stored anything leaves no gap, even if a newer
// snapshot is taken before the next one starts.
func TestKilledAtFirst(t *testing.T) {
	for _, with := range []string{"a snapshot", "none"} {
		t.Run(with, func(t *testing.T) {
			r := newRig(t, lab.EtcdOptions{})
			first := r.put(10)
			line := object.Timeline{Cluster: r.clusterID(), Cut: 1}
			if err := r.repo.Admit(t.Context(), line.Cluster, time.Now()); err != nil {
				t.Fatal(err)
			}
			if with != "none" {
				r.publish(line, first, 1)
			}
			o := r.options()
			o.Flush = time.Hour
			killed := r.start(o)
			lab.Eventually(t, 30*time.Second, "a mark", func() error {
				_, ok, err := r.repo.Marks().Recorded(t.Context(), line)
				if err == nil && !ok {
					err = errors.New("none")
				}
				return err
			})
			if with == "none" {
				r.publish(line, first, 1)
			}
			r.put(20)
			// As if it was killed: what it has goes neither to the store nor to the spool of the next one,
			// nor is the turn given back.
			r.down.Store(true)
			_ = killed.stop()
			r.down.Store(false)
			r.publish(line, r.put(5), 1)
			run := r.start(r.options())
			last := r.put(5)
			run.waitStored(last)
			_ = run.stop()
			l := r.read(line)
			if int64(l.from) != first+1 {
				t.Fatalf("the log begins at %d, want %d", l.from, first+1)
			}
			r.mustEqual(l, first+1, last)
			if n := run.got(SignalGap); n != 0 {
				t.Errorf("%d gaps", n)
			}
		})
	}
}

// TestBehindSnapshot: with a snapshot and no segment, the log begins right after the snapshot and demands
// nothing. A log that is too far behind for a watch, and gets no snapshot, continues after a stored one.
func TestBehindSnapshot(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	at := r.put(10)
	line := object.Timeline{Cluster: r.clusterID(), Cut: 1}
	if err := r.repo.Admit(t.Context(), line.Cluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	r.publish(line, at, 1)
	r.put(5)
	o := r.options()
	run := r.start(o)
	run.waitState(Recording)
	last := r.put(5)
	run.waitStored(last)
	_ = run.stop()
	if len(run.signals) != 0 {
		t.Fatalf("signals %+v", run.signals)
	}
	l := r.read(line)
	if int64(l.from) != at+1 {
		t.Fatalf("the log begins at %d, want %d", l.from, at+1)
	}
	r.mustEqual(l, at+1, last)

	at = r.put(100)
	r.publish(line, at, 1)
	r.put(10)
	o.CatchUpMax = 50
	refuseSnapshots(&o)
	run = r.start(o)
	gap := run.has(SignalGap)
	if gap.NeedFull || gap.From != object.Revision(last+1) || gap.To != object.Revision(at) {
		t.Fatalf("got %+v, want the gap from %d to the snapshot at %d", gap, last+1, at)
	}
	end := r.put(5)
	run.waitStored(end)
	_ = run.stop()
	r.mustEqual(r.segmentsFrom(line, object.Revision(at+1)), at+1, end)
}

// TestRightsChangedMeanwhile: the auth revision is compared with the newest snapshot's, not with the last
// recorder's.
func TestRightsChangedMeanwhile(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	line := object.Timeline{Cluster: r.clusterID(), Cut: 1}
	if err := r.repo.Admit(t.Context(), line.Cluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	r.publish(line, r.put(3), 1)
	if _, err := r.cli.UserAdd(t.Context(), "eve", "x"); err != nil {
		t.Fatal(err)
	}
	run := r.start(r.options())
	if s := run.has(SignalAuth); !s.NeedFull || s.Timeline != line {
		t.Fatalf("got %+v", s)
	}
}
