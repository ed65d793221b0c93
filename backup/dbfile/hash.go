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

// history is the number of keys at a revision, and the hash.
type history struct {
	keys int64
	hash uint32
}

// history reads the records twice: backwards, to find what is superseded at the revision at, then forwards
// for the hash.
func (f *File) history(ctx context.Context, at, compact revision.Revision) (h history, err error) {
	if compact = max(compact, 0); at < compact { // etcd says -1 for a history that was never compacted
		return h, fmt.Errorf("revision %d with compaction at %d", at, compact)
	}
	keys, err := f.tree.keys()
	if err != nil {
		return h, err
	}
	old, err := f.superseded(ctx, keys, at)
	if err != nil {
		return h, err
	}
	h.keys = old.keys
	if old.kept == 0 && compact > 0 {
		// If there is nothing to keep, etcd keeps everything (len(h.keep) > 0 in hash.go), and so hashes what
		// its compaction left: the records that were the newest of their key at compact. This file may hold
		// more.
		if old, err = f.superseded(ctx, keys, compact); err != nil {
			return h, err
		}
	}
	h.hash = crc32.Update(0, castagnoli, keyBucket)
	n := old.records
	err = f.tree.walkRecords(ctx, keys, false, func(r *stored) error {
		if r.Revision > at {
			return errStop
		}
		if r.Revision <= compact {
			// Records that old does not know (n runs out) are newer than its revision, which is at least
			// compact.
			if n--; n < 0 || r.Tombstone || old.has(n) {
				return nil
			}
		}
		h.hash = r.updateCRC(h.hash)
		return nil
	})
	return h, err
}
