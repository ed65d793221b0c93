package dbfile

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/server/v3/lease/leasepb"

	"etcd-steward/backup/revision"
)

// Lease is a lease as a db file stores it: the ID that keys refer to, and the granted TTL in seconds.
type Lease struct {
	ID, TTL int64
}

// Leases returns the leases in the file, by ID as an unsigned number.
func (e *Edit) Leases() (all []Lease, err error) {
	defer guardEdit(&err, "read leases")()
	if err := e.beginTx(); err != nil {
		return nil, err
	}
	b := e.tx.Bucket(leaseBucket)
	if b == nil {
		return nil, nil
	}
	err = b.ForEach(func(k, v []byte) error {
		var l leasepb.Lease
		if err := proto.Unmarshal(v, &l); err != nil || len(k) != 8 {
			return fmt.Errorf("%w: undecodable lease %x: %w", ErrDamaged, k, err)
		}
		all = append(all, Lease{ID: l.ID, TTL: l.TTL})
		return nil
	})
	return all, err
}

// SetLeases makes the given leases the only ones. Leases that the file has with the same TTL are not
// rewritten.
//
// A lease's remaining time is left out on purpose. Unless etcd runs with lease checkpoints, every keepalive
// would extend the lease by only that time (server/v3 lease/lessor.go: Renew clears it only then), so that a
// lease which is kept alive would expire. Without it, the lease lives one whole TTL from the next leader
// election, as after any restart.
func (e *Edit) SetLeases(leases []Lease) (err error) {
	defer guardEdit(&err, "set leases")()
	have, err := e.Leases()
	if err != nil {
		return err
	}
	b, err := e.tx.CreateBucketIfNotExists(leaseBucket)
	if err != nil {
		return err
	}
	want := make(map[int64]int64, len(leases))
	for _, l := range leases {
		want[l.ID] = l.TTL
	}
	for _, l := range have {
		if ttl, ok := want[l.ID]; !ok {
			if err := b.Delete(leaseKey(l.ID)); err != nil {
				return err
			}
		} else if ttl == l.TTL {
			delete(want, l.ID)
		}
	}
	// bbolt splits a page only at the commit. In any other order, each insertion would move the earlier ones.
	byKey := func(a, b int64) int { return cmp.Compare(uint64(a), uint64(b)) }
	for _, id := range slices.SortedFunc(maps.Keys(want), byKey) {
		v, err := proto.Marshal(&leasepb.Lease{ID: id, TTL: want[id]})
		if err != nil {
			return err
		}
		if err := b.Put(leaseKey(id), v); err != nil {
			return err
		}
	}
	return nil
}

func leaseKey(id int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

// KeySet is a set of users' keys. It holds 64 bits of hash for each, so that it takes some 20 bytes per key.
// The probability of a false positive is about the number of keys in 2^64.
type KeySet struct {
	seed   maphash.Seed
	hashes map[uint64]struct{}
}

// Add adds a key and reports whether it was new.
func (s *KeySet) Add(key []byte) bool {
	if s.hashes == nil {
		s.seed, s.hashes = maphash.MakeSeed(), map[uint64]struct{}{}
	}
	before := len(s.hashes)
	s.hashes[maphash.Bytes(s.seed, key)] = struct{}{}
	return len(s.hashes) > before
}

// Has reports whether the set has a key.
func (s *KeySet) Has(key []byte) bool {
	if s == nil || s.hashes == nil {
		return false
	}
	_, ok := s.hashes[maphash.Bytes(s.seed, key)]
	return ok
}

// Len returns the number of keys.
func (s *KeySet) Len() int { return len(s.hashes) }

// TouchedAbove returns the keys with records above r.
func (e *Edit) TouchedAbove(ctx context.Context, r revision.Revision) (touched *KeySet, err error) {
	touched = &KeySet{}
	err = e.walkBack(ctx, r+1, func(rec revision.Record) (bool, error) {
		key, err := rec.Key()
		touched.Add(key)
		return true, err
	})
	return touched, err
}

// LeasesInUse returns the IDs of the leases to which keys are attached at the file's newest revision, by puts
// above a revision, or by any put of a key in also (which may be nil).
func (e *Edit) LeasesInUse(ctx context.Context, above revision.Revision, also *KeySet) (ids map[int64]bool,
	err error,
) {
	ids = map[int64]bool{}
	var seen KeySet
	from, left := above+1, 0
	if also != nil {
		from, left = 0, also.Len()
	}
	err = e.walkBack(ctx, from, func(r revision.Record) (bool, error) {
		kv, err := revision.ParseKeyValue(r.Value)
		if err != nil {
			return false, err
		}
		named := also.Has(kv.Key)
		if r.Revision <= above && !named || !seen.Add(kv.Key) {
			return true, nil
		}
		if kv.Lease != 0 && !r.Tombstone {
			ids[kv.Lease] = true
		}
		if named {
			left--
		}
		return left > 0 || r.Revision > above, nil
	})
	return ids, err
}

// walkBack visits the records from the newest down to the revision from, until visit returns false. A record
// is valid during the call.
func (e *Edit) walkBack(ctx context.Context, from revision.Revision,
	visit func(revision.Record) (more bool, err error),
) (err error) {
	defer guardEdit(&err, "read records")()
	if err := e.checkFrom(from); err != nil {
		return err
	}
	if err := e.beginTx(); err != nil {
		return err
	}
	c := e.records.Cursor()
	n := 0
	for k, v := c.Last(); k != nil; k, v = c.Prev() {
		if n++; n%4096 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		r, err := revision.ParseRecord(k, v)
		if err != nil || r.Revision < from {
			return err
		}
		if more, err := visit(r); err != nil || !more {
			return err
		}
	}
	return nil
}
