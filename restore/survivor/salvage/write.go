package salvage

import (
	"cmp"
	"context"
	"errors"
	"slices"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

// A result has the last record of each key that exists. A history with gaps would mislead its readers.
type result struct {
	records []*record
	leases  map[int64]bool
}

// collect also counts the keys in the report.
func (r *replay) collect(report *Report) (result, error) {
	out := result{leases: map[int64]bool{}}
	for i := range r.keys {
		k := &r.keys[i]
		last := r.stateOf(k)
		if k.guessedGone || k.rebuilt != nil && r.mayBeDeleted(k) {
			r.undecided.Add(string(k.name))
		}
		presumed := r.acceptsPresumed(k)
		if last.ModRevision < r.lastTorn[string(k.name)] ||
			last.exists && (presumed || k.rebuilt == nil && k.live.disputed) {
			report.Stale.Add(string(k.name))
		}
		if !last.exists || len(k.name) == 0 {
			continue
		}
		out.leases[last.Lease] = true
		if !presumed && k.rebuilt == nil {
			out.records = append(out.records, k.live)
			r.count(k, report)
			continue
		}
		value, err := proto.Marshal(&mvccpb.KeyValue{
			Key: k.name, Value: last.Value, Lease: last.Lease, Version: last.Version,
			CreateRevision: last.CreateRevision, ModRevision: last.ModRevision,
		})
		if err != nil {
			return out, err
		}
		out.records = append(out.records, &record{value: value, revision: last.ModRevision})
		report.FromLog++
	}
	slices.SortStableFunc(out.records, func(a, b *record) int { return a.place().compare(b.place()) })
	return out, nil
}

func (r *replay) count(k *key, report *Report) {
	if k.live.origin == olderSnapshot {
		report.FromSnapshot++
	} else {
		report.FromPages++
	}
	if r.mayBeDeleted(k) {
		report.Unvouched.Add(string(k.name))
	}
}

// mayBeDeleted reports whether a compacted deletion may have followed a key's newest record. It leaves no
// record, and the outcomes of compacted requests are only guessed. So outside the best tree, the log must
// show which entry made the record, and that no later one concerns the key.
func (r *replay) mayBeDeleted(k *key) bool {
	if k.live == nil || k.live.origin == mainTree || k.live.revision > r.compacted {
		return false
	}
	return !r.isAnchored(k.live) || !r.unrequested.Has(k.position)
}

// batchBytes bounds the memory of a transaction.
const batchBytes = 16 << 20

// writeDatabase writes a db file as etcd would after a compaction and a defragmentation.
func writeDatabase(ctx context.Context, path string, records []*record, s *settings) (err error) {
	size := 0
	for _, r := range records {
		size += len(r.value)
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{
		NoSync: true, NoGrowSync: true, NoFreelistSync: true, FreelistType: bolt.FreelistMapType,
		InitialMmapSize: 2*size + batchBytes,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	err = db.Update(s.write)
	w := recordWriter{rest: records}
	for err == nil && len(w.rest) > 0 {
		err = cmp.Or(ctx.Err(), db.Update(w.writeBatch))
	}
	return err
}

func (s *settings) write(tx *bolt.Tx) error {
	for name, elements := range s.buckets {
		b, err := tx.CreateBucket([]byte(name))
		if err != nil {
			return err
		}
		for _, e := range elements {
			err = b.Put(e.key, e.value)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

type recordWriter struct {
	rest []*record
	free place // the first that no record has yet
}

func (w *recordWriter) writeBatch(tx *bolt.Tx) error {
	const overhead = 128 // of bbolt's memory for a record
	b := tx.Bucket([]byte(keyBucket))
	b.FillPercent = 0.9 // as etcd appends
	for size := 0; size < batchBytes && len(w.rest) > 0; w.rest = w.rest[1:] {
		r := w.rest[0]
		at := later(r.place(), w.free) // the log does not number the changes of a revision
		key := revision.Record{Revision: revision.Revision(at.revision), Sub: at.sub}.AppendKey(nil)
		err := b.Put(key, r.value)
		if err != nil {
			return err
		}
		w.free, size = at.next(), size+len(r.value)+overhead
	}
	return nil
}
