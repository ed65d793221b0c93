package dbfile

import (
	"context"
	"fmt"
	"hash/crc32"

	"etcd-steward/backup/revision"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// HashKV returns the hash that a member with its history compacted at compact returns for the revision at.
// The file may hold more history than that member, but must not be compacted further.
//
// The rule is etcd's (server/v3 storage/mvcc/hash.go and key_index.go, keep): CRC-32C of "key" and of every
// record up to at, without the records up to compact that are tombstones or not the newest of their key at
// that revision. It covers neither leases nor auth, and detects errors, not forgery.
//
// If no key exists at the revision at, etcd has two answers: one that it computed and kept while it compacted
// at that very revision, and another after its next start. This is the second.
func (f *File) HashKV(ctx context.Context, at, compact revision.Revision) (uint32, error) {
	var h history
	err := f.read("hash", func() (err error) {
		h, err = f.history(ctx, at, compact)
		return err
	})
	return h.hash, err
}

// CheckAndHash is CheckRecords and HashKV together, and reads the file once less than they do.
func (f *File) CheckAndHash(ctx context.Context, at, compact revision.Revision, visit func(revision.Record)) (
	uint32, error,
) {
	var h *history
	err := f.read("check", func() (err error) {
		if h, err = f.beginHistory(ctx, at, compact); err != nil {
			return err
		}
		return f.tree.checkRecords(ctx, func(r *stored) {
			visit(r.Record)
			h.addToHash(r)
		})
	})
	if err != nil {
		return 0, err
	}
	return h.hash, nil
}

// history is the number of keys at a revision, and the hash of the records so far.
type history struct {
	keys int64
	hash uint32

	at, compact revision.Revision
	old         superseded
	left        int // records of old that are still to come
}

// history reads the records twice: backwards, to find what is superseded at the revision at, then forwards
// for the hash.
func (f *File) history(ctx context.Context, at, compact revision.Revision) (history, error) {
	h, err := f.beginHistory(ctx, at, compact)
	if err != nil {
		return history{}, err
	}
	keys, err := f.tree.keys()
	if err != nil {
		return history{}, err
	}
	err = f.tree.walkRecords(ctx, keys, false, func(r *stored) error {
		if r.Revision > at {
			return errStop
		}
		h.addToHash(r)
		return nil
	})
	return *h, err
}

// beginHistory counts the keys, and finds the records that the hash omits.
func (f *File) beginHistory(ctx context.Context, at, compact revision.Revision) (*history, error) {
	if compact = max(compact, 0); at < compact { // etcd says -1 for a history that was never compacted
		return nil, fmt.Errorf("revision %d with compaction at %d", at, compact)
	}
	keys, err := f.tree.keys()
	if err != nil {
		return nil, err
	}
	old, err := f.superseded(ctx, keys, at)
	if err != nil {
		return nil, err
	}
	h := &history{keys: old.keys, hash: crc32.Update(0, castagnoli, keyBucket), at: at, compact: compact}
	if old.kept == 0 && compact > 0 {
		// If there is nothing to keep, etcd keeps everything (len(h.keep) > 0 in hash.go), and so hashes what
		// its compaction left: the records that were the newest of their key at compact. This file may hold
		// more.
		old, err = f.superseded(ctx, keys, compact)
	}
	h.old, h.left = old, old.records
	return h, err
}

// addToHash must be called with every record, in order.
func (h *history) addToHash(r *stored) {
	if r.Revision > h.at {
		return
	}
	if r.Revision <= h.compact {
		// Records that old does not know (left runs out) are newer than its revision, which is at least
		// compact.
		if h.left--; h.left < 0 || r.Tombstone || h.old.has(h.left) {
			return
		}
	}
	h.hash = r.updateCRC(h.hash)
}
