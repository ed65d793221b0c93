// Package audit compares a database whose structure is sound with its own revisions, and with its log. After
// a power cut, a page can have its former content back. etcd then starts, and serves wrong data.
//
// The log has two ways to contradict a database. It has never asked for one of the values, or etcd must have
// accepted a request after the last one that can have left a key as it is.
package audit

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/survivor/internal/applier"
)

// A Report says how a database agrees with itself and with a log.
type Report struct {
	// Doubt is the first contradiction; empty if there is none.
	Doubt string
	// Compared counts the keys whose requests in the log were compared with the database.
	Compared int
	// Confirmed means that the log asks for the database's newest value, and only in entries that the
	// database includes. An exported revision has later keys than its index says.
	Confirmed bool
}

// Check needs the log that has led to the database, or nil. Its memory grows with the keys, by about 200 MB
// for a million.
func Check(ctx context.Context, f *dbfile.File, log applier.Log) (Report, error) {
	info, err := f.Summary()
	if err != nil {
		return Report{}, err
	}
	db := newDatabase(int64(info.Revision), int64(info.CompactRevision))
	err = f.Records(ctx, 0, info.Revision, false, db.add)
	if err != nil || db.doubt != "" || log == nil {
		return Report{Doubt: db.doubt}, err
	}
	err = db.readSettings(f)
	if err != nil || db.doubt != "" {
		return Report{Doubt: db.doubt}, err
	}
	c, err := compare(db, log)
	if err != nil {
		return Report{}, err
	}
	values := origin{log: c, previous: make([]keyAge, len(c.sorted))}
	err = f.Records(ctx, 0, info.Revision, false, values.add)
	r := Report{Doubt: cmp.Or(values.doubt, c.doubt, db.findLostLease())}
	r.Confirmed = c.asked.has(put{key: sum(db.newest.Key), value: sum(db.newest.Value)}) && !c.repeatsNewest
	for _, k := range c.sorted {
		if k.compared {
			r.Compared++
		}
	}
	return r, err
}

var seed = maphash.MakeSeed()

func sum(b []byte) uint64 { return maphash.Bytes(seed, b) }

// A key is one that the database or the log names.
type key struct {
	name   []byte
	record []byte // its newest, in the mapped file; nil if it does not exist
	// revision is that of its newest record. Without one, it is that of the compaction.
	revision int64
	// After the entry with the index settled, no put can have been accepted. After that with the index known,
	// it is as the database has it. They differ if a lease from before the log may have removed it.
	settled, known uint64
	position       int32 // among the sorted keys
	hasRecord      bool
	compared       bool
	// echoed means that a put without a condition asks for its value, and may have been refused.
	echoed bool
}

func (k *key) exists() bool { return k.record != nil }

// keyValue cannot fail: only records that parse are kept.
func (k *key) keyValue() revision.KeyValue {
	kv, _ := revision.ParseKeyValue(k.record)
	return kv
}

type database struct {
	revision, compacted int64
	settings            applier.Settings
	keys                map[uint64]*key // by the sums of their names
	all                 []*key
	last                revision.Record   // the newest one above the compaction
	newest              revision.KeyValue // the last put
	doubt               string
}

func newDatabase(last, compacted int64) *database {
	return &database{
		revision: last, compacted: compacted, keys: map[uint64]*key{},
		last: revision.Record{Revision: revision.Revision(max(compacted, 1))},
	}
}

func (db *database) add(r revision.Record) (more bool, _ error) {
	kv, err := revision.ParseKeyValue(r.Value)
	if err != nil {
		db.doubt = fmt.Sprintf("the record of revision %d is undecodable", r.Revision)
		return false, nil //nolint:nilerr // that is a finding
	}
	k := db.keys[sum(kv.Key)]
	if k == nil {
		k = &key{name: kv.Key, hasRecord: true}
		db.addKey(k)
	}
	if int64(r.Revision) > db.compacted {
		db.doubt = db.findMissing(r, kv, k.keyValue().Version)
		db.last = r
	}
	k.revision = int64(r.Revision)
	k.record = nil
	if !r.Tombstone {
		k.record = r.Value
		db.newest = kv
	}
	return db.doubt == "", nil
}

func (db *database) addKey(k *key) {
	if len(k.name) > 0 { // the record of a revision bump has none
		db.keys[sum(k.name)] = k
		db.all = append(db.all, k)
	}
}

// findMissing judges a record above the compaction. A compaction leaves all of those, and the newest earlier
// record of each key that existed.
func (db *database) findMissing(r revision.Record, kv revision.KeyValue, previous int64) string {
	next := db.last.Revision + 1
	switch {
	case r.Revision == next+1:
		return fmt.Sprintf("its database lacks revision %d", next)
	case r.Revision > next:
		return fmt.Sprintf("its database lacks the revisions %d to %d", next, r.Revision-1)
	case r.Revision == next && r.Sub != 0, r.Revision < next && r.Sub != db.last.Sub+1:
		return fmt.Sprintf("its database lacks changes of revision %d", r.Revision)
	case r.Tombstone && previous == 0, kv.Version > previous+1:
		return fmt.Sprintf("its database lacks what %.128q was before revision %d", kv.Key, r.Revision)
	}
	return ""
}

func (db *database) readSettings(f *dbfile.File) error {
	raft, err := f.Raft()
	if err != nil {
		return err
	}
	db.settings = applier.Settings{Index: raft.Index, Lags: raft.Term == 0, Compacted: db.compacted}
	return f.Settings(func(bucket string, key, value []byte) {
		err := db.settings.Add(bucket, key, value)
		if err != nil {
			db.doubt = fmt.Sprintf("its database has an undecodable element in the bucket %s", bucket)
		}
	})
}

// findLostLease uses that etcd removes a lease and its keys in one commit.
func (db *database) findLostLease() string {
	for _, k := range db.all {
		lease := k.keyValue().Lease
		if lease != 0 && !db.settings.HasLease(lease) {
			return fmt.Sprintf("its database lacks lease %x, so that %.128q never expires", uint64(lease), k.name)
		}
	}
	return ""
}
