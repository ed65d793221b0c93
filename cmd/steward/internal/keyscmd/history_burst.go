package keyscmd

import (
	"iter"
	"time"

	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
)

// burstPause is the longest time between two deletions of one burst, as for Kubernetes' objects.
const burstPause = time.Minute

// A burst is deletions in close succession that one restore point can undo, such as those of a loop.
type burst struct {
	// keys has the revision of the first deletion, and the keys of all.
	keys      deletion
	deletions int
	last      *deletion
}

// accepts reports whether a deletion continues the burst. The restore point before the burst must have the
// last values of its keys. Kubernetes' objects have another undo.
func (b *burst) accepts(d *deletion) bool {
	return d.SeenBy.Sub(b.last.SeenBy) <= burstPause && d.lastPut < b.keys.Revision &&
		d.isOfKubernetes() == b.last.isOfKubernetes()
}

func (b *burst) add(d *deletion) {
	b.keys.add(d.First)
	b.keys.add(d.Last)
	b.deletions++
	b.last = d
}

// markBursts sets ends in the last deletion of each burst.
func markBursts(all iter.Seq2[*deletion, error]) iter.Seq2[*deletion, error] {
	return func(yield func(*deletion, error) bool) {
		var b *burst
		// A deletion is passed on once the next one is known.
		passLast := func(isEnd bool) bool {
			if isEnd && b.deletions > 1 {
				b.last.ends = b
			}
			return yield(b.last, nil)
		}
		for d, err := range all {
			if err != nil {
				if b == nil || passLast(false) {
					yield(nil, err)
				}
				return
			}
			begins := b == nil || !b.accepts(d)
			if b != nil && !passLast(begins) {
				return
			}
			if begins {
				b = &burst{keys: deletion{Revision: d.Revision}}
			}
			b.add(d)
		}
		if b != nil {
			passLast(true)
		}
	}
}

// putsKept bounds the memory of recentPuts.
const putsKept = 500_000

// recentPuts knows when keys were last written.
type recentPuts struct {
	bySum map[uint64]object.Revision
	// forgotten is the revision up to which puts are no longer known.
	forgotten object.Revision
}

func (p *recentPuts) add(put query.Change) {
	if len(p.bySum) == putsKept {
		*p = recentPuts{forgotten: put.Revision}
	}
	if p.bySum == nil {
		p.bySum = map[uint64]object.Revision{}
	}
	p.bySum[sumOf(put.KeyValue.Key)] = put.Revision
}

// revisionOf returns a revision after which the key was not written.
func (p *recentPuts) revisionOf(key []byte) object.Revision {
	return max(p.forgotten, p.bySum[sumOf(key)])
}
