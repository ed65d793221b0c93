package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
)

// eventLog is a change log of one put per revision, over so many keys in turn, as a recorder stores it:
// segments of about 8 MiB, encrypted.
type eventLog struct {
	keys, valueSize int
	recipient       string
	// next returns the key and value of the next revision; nil means those of lab.Fill. A nil value is a
	// deletion.
	next func() (key string, value []byte, ok bool)
	// began, if set, makes each revision a segment, closed as many seconds after it as its number says.
	began time.Time
	// lives has the create revision and version of each key, and is updated. If it is nil, the log begins in
	// an empty cluster, and its parts can be written in any order.
	lives map[string]life
}

type life struct{ created, version int64 }

// livesIn returns the keys of a snapshot, which a log must continue.
func livesIn(ctx context.Context, path string) (map[string]life, error) {
	lives := map[string]life{}
	return lives, dbfile.Read(path, func(f *dbfile.File) error {
		return f.Current(ctx, object.RevisionMax, func(key []byte, r revision.Record) error {
			kv, err := revision.ParseKeyValue(r.Value)
			lives[string(key)] = life{kv.CreateRevision, kv.Version}
			return err
		})
	})
}

// lifeAfter returns what a put makes of a key.
func (l eventLog) lifeAfter(key string, rev int64) life {
	if l.lives == nil {
		return life{2 + (rev-2)%int64(l.keys), 1 + (rev-2)/int64(l.keys)}
	}
	old := l.lives[key]
	l.lives[key] = life{cmp.Or(old.created, rev), old.version + 1}
	return l.lives[key]
}

// distinctValues is how many different values there are: more than fit into what a compressor looks back at.
const distinctValues = 8192

// put stores the revisions first to last of a timeline.
func (l eventLog) put(ctx context.Context, r *repo.Repo, line object.Timeline, first, last int64) error {
	to, err := envelope.ParseRecipients([]string{l.recipient})
	if err != nil {
		return err
	}
	fill := lab.FillOptions{ValueSize: l.valueSize}
	values := make([][]byte, distinctValues)
	for i := range values {
		values[i] = fill.Value(i)
	}
	per := int64(8<<20/(l.valueSize+80)) + 1
	if !l.began.IsZero() {
		per = 1
	}
	var buf bytes.Buffer
	w, err := changelog.NewSealWriter(&buf, nil)
	if err != nil {
		return err
	}
	for ; first <= last; first += per {
		buf.Reset()
		if err := w.Reset(&buf, to); err != nil {
			return err
		}
		seg, err := l.encode(w, line, first, min(first+per-1, last), values)
		if err == nil {
			err = r.PutSegment(ctx, seg, store.Source{
				Reader: bytes.NewReader(buf.Bytes()), Size: int64(buf.Len()),
				SHA256: sha256.Sum256(buf.Bytes()),
			})
		}
		if err != nil {
			return fmt.Errorf("segment from revision %d: %w", first, err)
		}
	}
	return nil
}

// encode writes one segment and closes w.
func (l eventLog) encode(w *changelog.SealWriter, line object.Timeline, first, last int64, values [][]byte,
) (object.Segment, error) {
	closed, fill := time.Now(), lab.FillOptions{}
	if !l.began.IsZero() {
		closed = l.began.Add(time.Duration(last) * time.Second)
	}
	seg := object.Segment{
		Timeline: line, First: object.Revision(first), Last: object.Revision(last),
		ID: object.NewSnapshotID(closed), Encrypted: true,
	}
	seg.Key = object.SegmentKey(line, seg.First, seg.Last, seg.ID, true)
	enc, err := changelog.NewEncoder(w, changelog.Header{
		ClusterID: line.Cluster, Timeline: line, First: seg.First, Last: seg.Last, Events: last - first + 1,
		EtcdVersion: "3.6.0", Host: "bench", Steward: "bench", Created: closed.UTC(),
	})
	for rev := first; rev <= last && err == nil; rev++ {
		key, value := fill.Key(int(rev)%l.keys), values[int(rev)%len(values)]
		if l.next != nil {
			key, value, _ = l.next()
		}
		next := l.lifeAfter(key, rev)
		ev := revision.Record{Revision: revision.Revision(rev), Value: changestest.Marshal(revision.KeyValue{
			Key: []byte(key), CreateRevision: next.created, ModRevision: rev, Version: next.version,
			Value: value,
		})}
		if value == nil {
			delete(l.lives, key)
			ev.Tombstone, ev.Value = true, revision.AppendTombstone(nil, []byte(key))
		}
		err = enc.Add(&changelog.Record{Kind: changelog.KindEvent, Event: ev})
	}
	if err == nil {
		err = enc.Close()
	}
	if err == nil {
		err = w.Close()
	}
	return seg, err
}
