package sim

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"
	"time"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

// etcd is a cluster of one member. It remembers its whole history, which is the truth for the model.
type etcd struct {
	w       *world
	history []transaction // by revision; etcd begins at 1, without events
	keys    map[string]*mvccpb.KeyValue
	compact revision.Revision
	term    uint64
	down    bool

	mu      sync.Mutex
	changed chan struct{} // closed and replaced when a watch may have news
}

type transaction struct {
	at      time.Time // when it was acknowledged
	events  []*mvccpb.Event
	records []revision.Record
}

const keyCount = 12

func newEtcd(w *world) *etcd {
	return &etcd{
		w: w, history: make([]transaction, 2), keys: map[string]*mvccpb.KeyValue{}, term: 2,
		changed: make(chan struct{}),
	}
}

func (e *etcd) newest() revision.Revision { return revision.Revision(len(e.history) - 1) }

func (e *etcd) change() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.changed
}

func (e *etcd) wakeWatches() {
	e.mu.Lock()
	defer e.mu.Unlock()
	close(e.changed)
	e.changed = make(chan struct{})
}

// write commits n transactions, each of which puts or deletes up to three keys.
func (e *etcd) write(n int) {
	for range n {
		rev, txn := e.newest()+1, transaction{at: time.Now()}
		first := e.w.random.IntN(keyCount)
		for sub := range oneOf(e.w.scheduler, 1, 1, 1, 2, 3) {
			ev := e.changeKey(fmt.Sprintf("/key/%d", (first+sub)%keyCount), int64(rev))
			r := revision.Record{Revision: rev, Sub: int64(sub), Tombstone: ev.Type == mvccpb.DELETE}
			if r.Value = must(proto.Marshal(ev.Kv)); r.Tombstone {
				r.Value = must(proto.Marshal(&mvccpb.KeyValue{Key: ev.Kv.Key}))
			}
			txn.events, txn.records = append(txn.events, ev), append(txn.records, r)
		}
		e.history = append(e.history, txn)
	}
	e.w.notef("etcd", "revision %d", e.newest())
	e.wakeWatches()
}

func (e *etcd) changeKey(key string, rev int64) *mvccpb.Event {
	kv, old := &mvccpb.KeyValue{Key: []byte(key), ModRevision: rev}, e.keys[key]
	if old != nil && e.w.chance(0.2) {
		delete(e.keys, key)
		return &mvccpb.Event{Type: mvccpb.DELETE, Kv: kv}
	}
	kv.Value, kv.CreateRevision, kv.Version = fmt.Appendf(nil, "%x", e.w.random.Uint64()), rev, 1
	if old != nil {
		kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
	}
	e.keys[key] = kv
	return &mvccpb.Event{Kv: kv}
}

// compactRecent compacts at one of the last revisions.
func (e *etcd) compactRecent() {
	e.compact = max(e.compact, e.newest()-revision.Revision(e.w.random.IntN(10)))
	e.w.event("etcd", "compacted", e.compact)
}

// toggle stops or starts the member. Its streams do not survive that.
func (e *etcd) toggle() {
	e.down = !e.down
	e.term++
	e.w.event("etcd", "stopped or started", e.down)
	e.wakeWatches()
}

// recordsAt returns the records of a database with these revisions. A compaction keeps the newest record of
// each key, unless that is a tombstone of an earlier revision.
func (e *etcd) recordsAt(rev, compact revision.Revision) (all []revision.Record) {
	last := map[string]revision.Revision{}
	for r, txn := range e.history[:compact+1] {
		for _, ev := range txn.events {
			last[string(ev.Kv.Key)] = revision.Revision(r)
		}
	}
	for _, txn := range e.history[:rev+1] {
		for i, r := range txn.records {
			if r.Revision >= compact || !r.Tombstone && last[string(txn.events[i].Kv.Key)] == r.Revision {
				all = append(all, r)
			}
		}
	}
	return all
}

// keysAt returns the keys that exist at a revision.
func (e *etcd) keysAt(rev revision.Revision) map[string]*mvccpb.KeyValue {
	if rev == e.newest() {
		return e.keys
	}
	keys := map[string]*mvccpb.KeyValue{}
	for _, txn := range e.history[:rev+1] {
		for _, ev := range txn.events {
			keys[string(ev.Kv.Key)] = ev.Kv
			if ev.Type == mvccpb.DELETE {
				delete(keys, string(ev.Kv.Key))
			}
		}
	}
	return keys
}

// hashAt returns etcd's HashKV. Of the records up to the compaction, it has those that are current at rev.
func (e *etcd) hashAt(rev, compact revision.Revision) uint32 {
	b, records, last := []byte("key"), e.recordsAt(rev, compact), map[string]revision.Revision{}
	for _, r := range records {
		last[string(must(r.Key()))] = r.Revision
	}
	for _, r := range records {
		if r.Revision > compact || !r.Tombstone && last[string(must(r.Key()))] == r.Revision {
			b = append(r.AppendKey(b), r.Value...)
		}
	}
	return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
}

// snapshot returns the database file, and its SHA-256.
func (e *etcd) snapshot() ([]byte, [sha256.Size]byte) {
	path := filepath.Join(e.w.Dir, "etcd.db")
	db := must(bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true}))
	check(db.Update(func(tx *bolt.Tx) error {
		keys, meta := must(tx.CreateBucket([]byte("key"))), must(tx.CreateBucket([]byte("meta")))
		must(tx.CreateBucket([]byte("lease")))
		for _, r := range e.recordsAt(e.newest(), e.compact) {
			check(keys.Put(r.AppendKey(nil), r.Value))
		}
		if e.compact > 0 {
			at := revision.Record{Revision: e.compact}.AppendKey(nil)
			check(meta.Put([]byte("scheduledCompactRev"), at))
			check(meta.Put([]byte("finishedCompactRev"), at))
		}
		return nil
	}))
	check(db.Close())
	data := must(os.ReadFile(path))
	check(os.Remove(path))
	return data, sha256.Sum256(data)
}
