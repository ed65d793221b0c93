package dbfile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/backup/revision"
)

// CopyCompacted writes the file to dst, without free pages and without what etcd's own compaction at a
// revision would remove. At 0 it keeps all history; otherwise at must lie between the file's compaction and
// its revision. What is not a record is copied unchanged. dst must not exist or be empty. After success it is
// durable, except for its name in the directory.
//
// The rule is that of etcd since 3.5.16 and 3.4.34 (server/v3 storage/mvcc/key_index.go, compact): of the
// records up to at, the newest of each key stays, unless it is a tombstone older than at. Older servers also
// remove a tombstone of exactly at; HashKV leaves it out.
func (f *File) CopyCompacted(ctx context.Context, dst string, at revision.Revision) (err error) {
	return f.read("compaction", func() (err error) {
		rev, compact, err := f.tree.revisions()
		if err != nil {
			return err
		}
		if at != 0 && (at < compact || at > rev) {
			return fmt.Errorf("at revision %d: it holds revisions %d to %d", at, compact, rev)
		}
		buckets, err := f.tree.buckets()
		if err != nil {
			return err
		}
		var old superseded
		if at != 0 {
			if old, err = f.superseded(ctx, buckets[string(keyBucket)], at); err != nil {
				return err
			}
		}
		db, err := openForWriting(dst, int(f.size)+int(f.size)/4+defaultBatchBytes, int(f.tree.PageSize))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, db.Close()) }()
		names := slices.Sorted(maps.Keys(buckets))
		if err := db.Update(func(tx *bolt.Tx) (err error) { // which fails if the new file is not empty
			for _, name := range names {
				_, created := tx.CreateBucket([]byte(name))
				err = errors.Join(err, created)
			}
			return err
		}); err != nil {
			return err
		}
		for _, name := range names {
			if err := f.copyBucket(ctx, db, name, buckets[name], survives(name, at, old)); err != nil {
				return fmt.Errorf("bucket %q: %w", name, err)
			}
		}
		if at != 0 {
			if err := db.Update(func(tx *bolt.Tx) error { return setCompacted(tx, at) }); err != nil {
				return err
			}
		}
		return db.Sync()
	})
}

// survives returns a function that decides for each element of a bucket, in order, whether it is copied.
func survives(name string, at revision.Revision, old superseded) func(key []byte) (bool, error) {
	if name != string(keyBucket) || at == 0 {
		return func([]byte) (bool, error) { return true, nil }
	}
	n := old.records // counts down to the newest record up to at, which is 0
	return func(key []byte) (bool, error) {
		r, err := revision.ParseRecord(key, nil)
		if err != nil || r.Revision > at {
			return true, err
		}
		n--
		return !old.has(n) && (!r.Tombstone || r.Revision == at), nil
	}
}

// copyBucket copies a bucket in order of keys, some MiB in a transaction.
func (f *File) copyBucket(ctx context.Context, db *bolt.DB, name string, b bucket,
	survives func([]byte) (bool, error),
) error {
	var batch [][2][]byte
	size := 0
	commit := func() error {
		err := db.Update(func(tx *bolt.Tx) error {
			tx.OnCommit(func() { limitDisk(ctx, db.Path(), tx) })
			dst := tx.Bucket([]byte(name))
			dst.FillPercent = fillPercent
			// The values are in the mapped source, which outlives the transaction, as bbolt requires.
			for _, kv := range batch {
				if err := dst.Put(kv[0], kv[1]); err != nil {
					return err
				}
			}
			return nil
		})
		batch, size = batch[:0], 0
		return err
	}
	err := f.tree.walk(ctx, b, false, func(k, v []byte) error {
		if keep, err := survives(k); err != nil || !keep {
			return err
		}
		batch = append(batch, [2][]byte{k, v})
		if size += len(v) + recordOverhead; size > defaultBatchBytes {
			return commit()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return commit()
}

func setCompacted(tx *bolt.Tx, at revision.Revision) error {
	meta := tx.Bucket(metaBucket)
	if meta == nil {
		return fmt.Errorf("%w: it has no meta bucket", ErrDamaged)
	}
	v := revision.Record{Revision: at}.AppendKey(nil)
	return errors.Join(meta.Put(finishedCompact, v), meta.Put(scheduledCompact, v))
}
