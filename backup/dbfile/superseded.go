package dbfile

import (
	"context"
	"errors"
	"hash/maphash"
	"math/bits"

	"etcd-steward/backup/revision"
)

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

// superseded reads the records backwards from the revision at. If the keys do not fit into the table of one
// pass, two passes read half of them each.
func (f *File) superseded(ctx context.Context, key bucket, at revision.Revision) (superseded, error) {
	slots := max(minSlots, 1<<bits.Len64(uint64(len(f.data))/minRecord))
	p := pass{seed: f.tree.keySeed(), slots: make([]uint64, min(slots, f.maxSlots))}
	for todo := []share{{}}; len(todo) > 0; {
		p.share, todo = todo[0], todo[1:]
		err := p.read(ctx, f, key, at)
		if errors.Is(err, errFull) {
			bit := p.mask + 1
			todo = append(todo, share{p.mask | bit, p.want}, share{p.mask | bit, p.want | bit})
		} else if err != nil {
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
}

// errFull ends a pass that has more keys than slots.
var errFull = errors.New("too many keys for one pass")

func (p *pass) read(ctx context.Context, f *File, key bucket, at revision.Revision) error {
	clear(p.slots)
	met, records := 0, 0
	var kept, keys int64
	err := f.tree.walkRecords(ctx, key, true, func(r *stored) error {
		if r.Revision > at {
			return nil
		}
		hash, named, err := r.hashKey(p.seed)
		if err != nil {
			return err
		}
		n := records
		if records++; records > len(p.bits)*64 {
			p.bits = append(p.bits, 0)
		}
		if hash&p.mask != p.want {
			return nil
		}
		slot := p.findSlot(hash | 1<<63)
		if *slot != 0 {
			p.bits[n/64] |= 1 << (n % 64)
			return nil
		}
		if met++; met > len(p.slots)/4*3 {
			return errFull
		}
		*slot = hash | 1<<63
		if !r.Tombstone {
			kept++
			if named {
				keys++
			}
		}
		return nil
	})
	if err == nil {
		p.records = records
		p.kept += kept
		p.keys += keys
	}
	return err
}

// findSlot returns the slot where a hash is, or belongs. The low bits of a hash choose its share.
func (p *pass) findSlot(hash uint64) *uint64 {
	for i := hash >> 32; ; i++ {
		if slot := &p.slots[i&uint64(len(p.slots)-1)]; *slot == 0 || *slot == hash {
			return slot
		}
	}
}
