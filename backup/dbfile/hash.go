package dbfile

import (
	"context"
	"fmt"
	"hash/crc32"
	"hash/maphash"
	"math/bits"
	"slices"
	"sync"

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

// superseded is the set of records that are not the newest of their key at a revision. Records are numbered
// from the newest, which is 0. It takes one bit per record, and at most maxSlots*8 bytes while it is made,
// however many keys there are.
type superseded struct {
	bits    []uint64
	records int   // up to the revision
	kept    int64 // records that are the newest of their key and no tombstones
	keys    int64 // the same without the empty key, which no client can see
}

func (s *superseded) has(n int) bool { return s.bits[n/64]&(1<<(n%64)) != 0 }

// share is the keys whose hash is want under mask: those of one pass.
type share struct{ mask, want uint64 }

const (
	minSlots = 1 << 13
	maxSlots = 1 << 22 // 32 MiB
	// minRecord is less than the shortest record takes in a file or an outline.
	minRecord = 32
)

// tables keeps the slots between calls. A backup makes three in a row, and the collector would let their
// tables pile up.
var tables sync.Pool

// superseded reads the records backwards from the revision at. If the keys do not fit into the table of one
// pass, it continues with half of them, and leaves the others to another pass.
func (f *File) superseded(ctx context.Context, key bucket, at revision.Revision) (superseded, error) {
	slots := max(minSlots, 1<<bits.Len64(uint64(len(f.data))/minRecord))
	slots = min(slots, f.maxSlots)
	table, ok := tables.Get().(*[]uint64)
	if !ok || len(*table) < slots {
		table = new(make([]uint64, slots))
	}
	defer tables.Put(table)
	p := pass{seed: f.tree.keySeed(), slots: (*table)[:slots]}
	for p.todo = []share{{}}; len(p.todo) > 0; {
		p.share, p.todo = p.todo[0], p.todo[1:]
		if err := p.read(ctx, f, key, at); err != nil {
			return superseded{}, err
		}
	}
	return p.superseded, nil
}

// pass is one walk, for one share of the keys.
type pass struct {
	superseded
	share
	seed maphash.Seed
	// slots are the hashes of the keys that were met, by open addressing; 0: empty. Two keys with the same
	// hash would give a wrong result: with 2^63 hashes, once in 100,000 files of ten million keys.
	slots []uint64
	todo  []share // of later passes

	met int // slots in use
	// counts are by the longest mask under which a key is in the share, since the share can shrink.
	counts [65]struct{ kept, keys int64 }
	batch  []hashedRecord
	loaded uint64 // keeps the loads that fill the processor's cache
}

// A hashedRecord waits for its slot.
type hashedRecord struct {
	hash             uint64
	number           int
	named, tombstone bool
}

// slotBatch is how many slots are loaded together; see prefetchPages for the reason.
const slotBatch = 64

func (p *pass) read(ctx context.Context, f *File, key bucket, at revision.Revision) error {
	clear(p.slots)
	clear(p.counts[:])
	p.met, p.records = 0, 0
	err := f.tree.walkRecords(ctx, key, true, func(r *stored) error {
		if r.Revision > at {
			return nil
		}
		hash, named, err := r.hashKey(p.seed)
		if err != nil {
			return err
		}
		if hash&p.mask == p.want {
			p.batch = append(p.batch, hashedRecord{hash, p.records, named, r.Tombstone})
		}
		if p.records++; p.records > len(p.bits)*64 {
			p.bits = append(p.bits, 0)
		}
		if len(p.batch) == slotBatch {
			p.insertBatch()
		}
		return nil
	})
	p.insertBatch()
	for _, c := range p.counts[bits.Len64(p.mask):] {
		p.kept += c.kept
		p.keys += c.keys
	}
	return err
}

// insertBatch marks the records whose keys were met before, and counts the others.
func (p *pass) insertBatch() {
	for _, r := range p.batch {
		p.loaded += p.slots[r.hash>>32&uint64(len(p.slots)-1)]
	}
	for _, r := range p.batch {
		if r.hash&p.mask != p.want { // the share has shrunk within the batch
			continue
		}
		slot := p.findSlot(r.hash | 1<<63)
		if *slot != 0 {
			p.bits[r.number/64] |= 1 << (r.number % 64)
			continue
		}
		*slot = r.hash | 1<<63
		if c := &p.counts[bits.TrailingZeros64(r.hash^p.want)]; !r.tombstone {
			c.kept++
			if r.named {
				c.keys++
			}
		}
		for p.met++; p.met > len(p.slots)/8*7; {
			p.met = p.halveShare()
		}
	}
	p.batch = p.batch[:0]
}

// halveShare leaves half of the share to a later pass, and returns how many keys remain in the table.
func (p *pass) halveShare() (remain int) {
	bit := p.mask + 1
	p.mask |= bit
	p.todo = append(p.todo, share{p.mask, p.want | bit})
	// No search crosses an empty slot. From there on, each hash moves to a slot that was already visited.
	empty := slices.Index(p.slots, 0)
	for i := range p.slots {
		slot := &p.slots[(empty+i)&(len(p.slots)-1)]
		hash := *slot
		if *slot = 0; hash != 0 && hash&bit == 0 {
			*p.findSlot(hash) = hash
			remain++
		}
	}
	return remain
}

// findSlot returns the slot where a hash is, or belongs. The low bits of a hash choose its share.
func (p *pass) findSlot(hash uint64) *uint64 {
	for i := hash >> 32; ; i++ {
		if slot := &p.slots[i&uint64(len(p.slots)-1)]; *slot == 0 || *slot == hash {
			return slot
		}
	}
}
