package synthetic

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"time"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
)

const (
	tick = 10 * time.Millisecond
	// eventTTL is that of the API server's leases for events, in seconds: an hour, and a minute of reuse.
	eventTTL  = 3660
	raftTerm  = 2
	raftIndex = 1000
)

// etcd is a key space with its history, on a simulated clock.
type etcd struct {
	now    time.Time
	timers map[int64][]func() // by Unix milliseconds
	err    error              // the first one, which stops the clock

	rev, compacted revision.Revision
	history        []*version
	live           map[string]*version
	leases         map[int64][]string // with their keys
	watch          func(revision.Record)
}

// A version is a record of the db file.
type version struct {
	revision.Record
	created, number int64
	replaced        revision.Revision // 0 for the newest one of a key
}

func newEtcd(now time.Time) *etcd {
	return &etcd{
		now: now, timers: map[int64][]func(){}, rev: 1, live: map[string]*version{},
		leases: map[int64][]string{}, watch: func(revision.Record) {},
	}
}

func (e *etcd) fail(err error) { e.err = cmp.Or(e.err, err) }

// at schedules a function. One for the past never runs.
func (e *etcd) at(t time.Time, do func()) {
	due := t.Truncate(tick).UnixMilli()
	e.timers[due] = append(e.timers[due], do)
}

func (e *etcd) after(d time.Duration, do func()) { e.at(e.now.Add(max(d, tick)), do) }

func (e *etcd) runUntil(t time.Time) {
	for e.now.Before(t) && e.err == nil {
		e.now = e.now.Add(tick)
		for _, do := range e.timers[e.now.UnixMilli()] {
			do()
		}
		delete(e.timers, e.now.UnixMilli())
	}
}

func (e *etcd) put(key string, value []byte, lease int64) {
	e.rev++
	v := &version{created: int64(e.rev), number: 1}
	if old := e.live[key]; old != nil {
		v.created, v.number, old.replaced = old.created, old.number+1, e.rev
	}
	v.Record = revision.Record{Revision: e.rev, Value: changestest.Marshal(revision.KeyValue{
		Key: []byte(key), CreateRevision: v.created, ModRevision: int64(e.rev), Version: v.number,
		Value: value, Lease: lease,
	})}
	if lease != 0 {
		e.leases[lease] = append(e.leases[lease], key)
	}
	e.live[key], e.history = v, append(e.history, v)
	e.watch(v.Record)
}

// remove deletes those of the keys that exist, in one revision.
func (e *etcd) remove(keys ...string) {
	r := revision.Record{Revision: e.rev + 1, Tombstone: true}
	for _, key := range slices.Sorted(slices.Values(keys)) {
		if old := e.live[key]; old != nil {
			delete(e.live, key)
			e.rev, old.replaced, r.Value = r.Revision, r.Revision, revision.AppendTombstone(nil, []byte(key))
			e.history = append(e.history, &version{Record: r, replaced: r.Revision + 1})
			e.watch(r)
			r.Sub++
		}
	}
}

func (e *etcd) compact(at revision.Revision) {
	e.history = slices.DeleteFunc(e.history, func(v *version) bool {
		return v.replaced != 0 && v.replaced <= at
	})
	e.compacted = at
}

// hashKV returns etcd's hash of the present. It shares no code with the hash that a restore computes.
func (e *etcd) hashKV() uint32 {
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	h.Write([]byte("key"))
	for _, v := range e.history {
		if v.Revision > e.compacted || v.replaced == 0 {
			h.Write(v.AppendKey(nil))
			h.Write(v.Value)
		}
	}
	return h.Sum32()
}

func (e *etcd) leaseList() (all []changelog.Lease) {
	for _, id := range slices.Sorted(maps.Keys(e.leases)) {
		all = append(all, changelog.Lease{ID: id, Granted: eventTTL})
	}
	return all
}

// writeFile replaces a file with the database of an etcd 3.6, without members.
func (e *etcd) writeFile(ctx context.Context, path string) (info dbfile.Info, err error) {
	if err := os.RemoveAll(path); err != nil {
		return info, err
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoFreelistSync: true, NoSync: true, NoGrowSync: true})
	if err != nil {
		return info, err
	}
	err = db.Update(e.fillSettings)
	for batch := range slices.Chunk(e.history, 4096) {
		err = cmp.Or(err, db.Update(func(tx *bolt.Tx) (err error) {
			b := tx.Bucket([]byte("key"))
			b.FillPercent = 0.9 // as in etcd
			for _, v := range batch {
				err = cmp.Or(err, b.Put(v.AppendKey(nil), v.Value))
			}
			return err
		}))
	}
	if err := errors.Join(err, db.Close()); err != nil {
		return info, err
	}
	err = dbfile.Read(path, func(f *dbfile.File) (err error) {
		info, err = f.Info(ctx)
		return err
	})
	return info, err
}

// fillSettings creates all buckets, and fills those without keys (server/v3 storage/schema).
func (e *etcd) fillSettings(tx *bolt.Tx) error {
	number := func(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }
	compacted := string(revision.Record{Revision: e.compacted}.AppendKey(nil))
	buckets := map[string]map[string]string{
		"key": nil, "alarm": nil, "authRoles": nil, "authUsers": nil, "members": nil, "members_removed": nil,
		"lease": {}, "auth": {"authRevision": number(1)}, "cluster": {"clusterVersion": "3.6.0"},
		"meta": {
			"consistent_index": number(raftIndex + uint64(e.rev)), "term": number(raftTerm),
			"confState": `{"voters":[1],"auto_leave":false}`, "storageVersion": "3.6.0",
			"scheduledCompactRev": compacted, "finishedCompactRev": compacted,
		},
	}
	for id := range e.leases { // a leasepb.Lease has the ID and the TTL
		value := append(binary.AppendUvarint([]byte{1 << 3}, uint64(id)), 2<<3)
		buckets["lease"][number(uint64(id))] = string(binary.AppendUvarint(value, eventTTL))
	}
	for name, content := range buckets {
		b, err := tx.CreateBucket([]byte(name))
		for k, v := range content {
			if err == nil {
				err = b.Put([]byte(k), []byte(v))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Content is what must be equal in a source and its restore.
type Content struct {
	Keys map[string]Key
	// Leases has the stored form of each lease.
	Leases map[int64]string
}

// A Key has the checksum of a value, and all else that etcd returns with it.
type Key struct {
	Created, Modified, Version, Lease int64
	CRC                               uint32
}

// ReadContent reads a db file that no etcd has open.
func ReadContent(ctx context.Context, path string) (Content, error) {
	c := Content{Keys: map[string]Key{}, Leases: map[int64]string{}}
	err := dbfile.Read(path, func(f *dbfile.File) error {
		rev, _, err := f.Revisions()
		return cmp.Or(err, f.Current(ctx, rev, func(key []byte, r revision.Record) error {
			kv, err := revision.ParseKeyValue(r.Value)
			c.Keys[string(key)] = Key{
				kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, crc32.ChecksumIEEE(kv.Value),
			}
			return err
		}))
	})
	if err != nil {
		return c, err
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})
	if err != nil {
		return c, err
	}
	err = db.View(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("lease")).ForEach(func(id, lease []byte) error {
			c.Leases[int64(binary.BigEndian.Uint64(id))] = string(lease)
			return nil
		})
	})
	return c, errors.Join(err, db.Close())
}
