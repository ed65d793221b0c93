package sim

import (
	"fmt"
	"hash/crc32"
	"sort"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

// etcd is a cluster of one member. It remembers its whole history, which is the truth for the model.
type etcd struct {
	w *world
	content
	raft
	down   bool
	starts int // streams end when it changes

	mu      sync.Mutex
	changed chan struct{} // closed and replaced when a watch may have news
}

// content is what a database file holds.
type content struct {
	// history begins with 0 and 1, which have no events. Unless it is from a file, it lacks no revision.
	history      []transaction
	keys         map[string]*mvccpb.KeyValue
	compact      revision.Revision
	leases       map[int64]bool
	users        map[string]bool
	authRevision uint64
}

// raft is the rest of a data directory.
type raft struct{ clusterID, memberID, term uint64 }

type transaction struct {
	rev     revision.Revision
	at      time.Time // when it was acknowledged
	events  []*mvccpb.Event
	records []revision.Record
}

const keyCount = 12

func newContent() content {
	return content{
		history: []transaction{{rev: 0}, {rev: 1}}, keys: map[string]*mvccpb.KeyValue{},
		leases: map[int64]bool{}, users: map[string]bool{}, authRevision: 1,
	}
}

func newEtcd(w *world) *etcd {
	return &etcd{
		w: w, content: newContent(), raft: raft{clusterID, memberID, 2}, changed: make(chan struct{}),
	}
}

func (c *content) newest() revision.Revision { return c.history[len(c.history)-1].rev }

// upTo returns the history up to and including a revision.
func (c *content) upTo(rev revision.Revision) []transaction {
	return c.history[:sort.Search(len(c.history), func(i int) bool { return c.history[i].rev > rev })]
}

// apply adds an event to the transaction of a revision, which is the newest or a later one.
func (c *content) apply(rev revision.Revision, ev *mvccpb.Event) {
	if rev > c.newest() {
		c.history = append(c.history, transaction{rev: rev, at: time.Now()})
	}
	txn, stored := &c.history[len(c.history)-1], ev.Kv
	r := revision.Record{Revision: rev, Sub: int64(len(txn.records)), Tombstone: ev.Type == mvccpb.DELETE}
	c.keys[string(ev.Kv.Key)] = ev.Kv
	if r.Tombstone {
		delete(c.keys, string(ev.Kv.Key))
		stored = &mvccpb.KeyValue{Key: ev.Kv.Key}
	}
	r.Value = must(proto.Marshal(stored))
	txn.events, txn.records = append(txn.events, ev), append(txn.records, r)
}

func (c *content) putKey(rev revision.Revision, key, value string, lease int64) {
	kv := &mvccpb.KeyValue{
		Key: []byte(key), Value: []byte(value), CreateRevision: int64(rev), ModRevision: int64(rev),
		Version: 1, Lease: lease,
	}
	if old := c.keys[key]; old != nil {
		kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
	}
	c.apply(rev, &mvccpb.Event{Kv: kv})
}

func (c *content) deleteKey(rev revision.Revision, key string) {
	kv := &mvccpb.KeyValue{Key: []byte(key), ModRevision: int64(rev)}
	c.apply(rev, &mvccpb.Event{Type: mvccpb.DELETE, Kv: kv})
}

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
		rev, first := e.newest()+1, e.w.random.IntN(keyCount)
		for sub := range oneOf(e.w.scheduler, 1, 1, 1, 2, 3) {
			key := fmt.Sprintf("/key/%d", (first+sub)%keyCount)
			if e.keys[key] != nil && e.w.chance(0.2) {
				e.deleteKey(rev, key)
			} else {
				e.putKey(rev, key, fmt.Sprintf("%x", e.w.random.Uint64()), 0)
			}
		}
	}
	e.w.notef("etcd", "revision %d", e.newest())
	e.wakeWatches()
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
	e.starts++
	e.w.event("etcd", "stopped or started", e.down)
	e.wakeWatches()
}

// recordsAt returns the records of a database with these revisions. A compaction keeps the newest record of
// each key, unless that is a tombstone of an earlier revision.
func (e *etcd) recordsAt(rev, compact revision.Revision) (all []revision.Record) {
	last := map[string]revision.Revision{}
	for _, txn := range e.upTo(compact) {
		for _, ev := range txn.events {
			last[string(ev.Kv.Key)] = txn.rev
		}
	}
	for _, txn := range e.upTo(rev) {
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
	for _, txn := range e.upTo(rev) {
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
	b, last := []byte("key"), map[string]revision.Revision{}
	for _, txn := range e.upTo(rev) {
		for _, ev := range txn.events {
			last[string(ev.Kv.Key)] = txn.rev
		}
	}
	empty := len(e.keysAt(rev)) == 0 // etcd then omits nothing
	for _, r := range e.recordsAt(rev, compact) {
		key, _ := r.Key() // the record of a bump has none
		if r.Revision > compact || !r.Tombstone && (empty || last[string(key)] == r.Revision) {
			b = append(r.AppendKey(b), r.Value...)
		}
	}
	return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
}
