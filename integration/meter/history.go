package meter

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// Flush is the time between two segments.
const Flush = 10 * time.Second

// A History writes what daemons would have stored for the cluster "main". Each segment has one revision.
// The writes are not counted.
type History struct {
	Timeline object.Timeline
	// Began is the time of revision 0.
	Began      time.Time
	Recipients []age.Recipient
	// Fill, if set, makes each revision create the next of its keys, as lab.FillOffline does.
	Fill *lab.FillOptions

	t    lab.T
	repo *repo.Repo
}

// NewHistory returns a history that has reached a revision now, signed as the policy says.
func (m *Meter) NewHistory(t lab.T, p *trust.Policy, line object.Timeline, now object.Revision) *History {
	h := &History{Timeline: line, Began: time.Now().Add(-time.Duration(now) * Flush), t: t}
	r, err := repo.OpenLater(backdoor{m.Open(t), &m.Bucket}, "main")
	h.check(err)
	h.repo = r.Trusting(p)
	return h
}

func (h *History) check(err error) {
	if err != nil {
		h.t.Fatalf("write the history: %v", err)
	}
}

// TimeOf returns when a revision was recorded.
func (h *History) TimeOf(rev object.Revision) time.Time {
	return h.Began.Add(time.Duration(rev) * Flush)
}

// Snapshot adds a backup that counts as verified. Its data is no database.
func (h *History) Snapshot(rev object.Revision) {
	ctx := h.t.Context()
	m, data := repotest.NewManifest(h.Timeline, rev, h.TimeOf(rev))
	m.Database.CompactRevision, m.Source.RaftTerm = rev, 1
	h.check(errors.Join(h.repo.PutData(ctx, m, repotest.Source(data)), h.repo.PutManifest(ctx, m)))
	h.check(h.repo.Marks().PutVerification(ctx,
		coord.Verification{ID: m.ID, Level: coord.LevelDatabase, OK: true, At: h.TimeOf(rev), Host: "m1"}))
}

// Mark stores the recorder's mark.
func (h *History) Mark(rev object.Revision) {
	h.check(h.repo.Marks().PutRecorded(h.t.Context(),
		coord.Recorded{Timeline: h.Timeline, Highest: rev, Through: rev, Time: h.TimeOf(rev), Host: "m1"}))
}

// Names adds segments that can be listed, but not decoded. That is several times as fast as Segments.
func (h *History) Names(first, last object.Revision) {
	for rev := first; rev <= last; rev++ {
		h.putSegment(rev, object.NewSnapshotID(h.TimeOf(rev)), []byte("not a segment"))
	}
}

// Segments adds segments that each put the key /counter, with an empty value. Revision 2 has created it.
func (h *History) Segments(first, last object.Revision) {
	var buf bytes.Buffer
	w, err := changelog.NewSealWriter(&buf, nil)
	h.check(err)
	for rev := first; rev <= last; rev++ {
		buf.Reset()
		h.check(w.Reset(&buf, h.Recipients))
		enc, err := changelog.NewEncoder(w, changelog.Header{
			ClusterID: h.Timeline.Cluster, Timeline: h.Timeline, First: rev, Last: rev, Events: 1,
			EtcdVersion: "3.6.0", Host: "m1", Steward: "meter", Created: h.TimeOf(rev).UTC(),
		})
		h.check(err)
		kv := revision.KeyValue{
			Key: []byte("/counter"), CreateRevision: 2, ModRevision: int64(rev),
			Version: int64(rev) - 1,
		}
		if h.Fill != nil {
			kv.Key, kv.Value = []byte(h.Fill.Key(int(rev)-2)), h.Fill.Value(int(rev)-2)
			kv.CreateRevision, kv.Version = int64(rev), 1
		}
		event := revision.Record{Revision: rev, Value: changestest.Marshal(kv)}
		h.check(enc.Add(&changelog.Record{Kind: changelog.KindEvent, Event: event}))
		h.check(errors.Join(enc.Close(), w.Close()))
		only := timeline.RecordFact(event)
		h.putSegment(rev, timeline.NewSegmentID(h.TimeOf(rev), only, only, -1), buf.Bytes())
	}
}

func (h *History) putSegment(rev object.Revision, id object.SnapshotID, data []byte) {
	key := object.SegmentKey(h.Timeline, rev, rev, id, h.Recipients != nil)
	h.check(h.repo.PutSegment(h.t.Context(), object.Segment{Key: key}, repotest.Source(data)))
}

// A backdoor writes straight into a bucket, and dates segments by their names. It finds no object, so each
// document is written as if it were the first.
type backdoor struct {
	store.Store
	bucket *Bucket
}

func (d backdoor) Put(_ context.Context, key string, src store.Source,
	_ store.PutOptions,
) (store.Info, error) {
	content, err := io.ReadAll(src.Reader)
	at := time.Now()
	if s, err := object.ParseSegmentKey(strings.TrimPrefix(key, "main/")); err == nil {
		at = s.ID.Time()
	}
	d.bucket.mu.Lock()
	defer d.bucket.mu.Unlock()
	return store.Info{Key: key, Size: src.Size, ETag: d.bucket.putLocked(key, slices.Clone(content), at)}, err
}

func (backdoor) Head(_ context.Context, key string) (store.Info, error) {
	return store.Info{}, &store.Error{Op: "head", Key: key, Kind: store.NotFound, Err: io.EOF}
}

func (d backdoor) Get(ctx context.Context, key string, _, _ int64) (io.ReadCloser, error) {
	_, err := d.Head(ctx, key)
	return nil, err
}
