package salvage

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// An AuditReport says how a database agrees with itself and with a log.
type AuditReport struct {
	// Doubt is the first contradiction; empty if there is none.
	Doubt string
	// Compared counts the keys whose requests in the log were compared with the database.
	Compared int
	// Confirmed means that the log asks for the database's newest value, and only in entries that the
	// database includes. An exported revision has later keys than its index says.
	Confirmed bool
}

// Audit needs the log that has led to the database, or nil. Its memory grows with the keys, by about 200 MB
// for a million.
func Audit(ctx context.Context, f *dbfile.File, log Log) (AuditReport, error) {
	info, err := f.Summary()
	if err != nil {
		return AuditReport{}, err
	}
	db := newAuditedDB(int64(info.Revision), int64(info.CompactRevision))
	err = f.Records(ctx, 0, info.Revision, false, db.add)
	if err != nil || db.doubt != "" || log == nil {
		return AuditReport{Doubt: db.doubt}, err
	}
	err = db.readSettings(f)
	if err != nil || db.doubt != "" {
		return AuditReport{Doubt: db.doubt}, err
	}
	c, err := compareWithLog(db, log)
	if err != nil {
		return AuditReport{}, err
	}
	values := logOrigin{log: c, previous: make([]keyAge, len(c.sorted))}
	err = f.Records(ctx, 0, info.Revision, false, values.add)
	r := AuditReport{Doubt: cmp.Or(values.doubt, c.doubt, db.findLostLease())}
	newest := loggedPut{key: auditSum(db.newest.Key), value: auditSum(db.newest.Value)}
	r.Confirmed = c.asked.has(newest) && !c.repeatsNewest
	for _, k := range c.sorted {
		if k.compared {
			r.Compared++
		}
	}
	return r, err
}

func auditSum(b []byte) uint64 { return maphash.Bytes(seed, b) }

// An auditedKey is one that the database or the log names.
type auditedKey struct {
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

func (k *auditedKey) exists() bool { return k.record != nil }

// keyValue cannot fail: only records that parse are kept.
func (k *auditedKey) keyValue() revision.KeyValue {
	kv, _ := revision.ParseKeyValue(k.record)
	return kv
}

type auditedDB struct {
	revision, compacted int64
	settings            ApplierSettings
	keys                map[uint64]*auditedKey // by the sums of their names
	all                 []*auditedKey
	last                revision.Record   // the newest one above the compaction
	newest              revision.KeyValue // the last put
	doubt               string
}

func newAuditedDB(last, compacted int64) *auditedDB {
	return &auditedDB{
		revision: last, compacted: compacted, keys: map[uint64]*auditedKey{},
		last: revision.Record{Revision: revision.Revision(max(compacted, 1))},
	}
}

func (db *auditedDB) add(r revision.Record) (more bool, _ error) {
	kv, err := revision.ParseKeyValue(r.Value)
	if err != nil {
		db.doubt = fmt.Sprintf("the record of revision %d is undecodable", r.Revision)
		return false, nil //nolint:nilerr // that is a finding
	}
	k := db.keys[auditSum(kv.Key)]
	if k == nil {
		k = &auditedKey{name: kv.Key, hasRecord: true}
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

func (db *auditedDB) addKey(k *auditedKey) {
	if len(k.name) > 0 { // the record of a revision bump has none
		db.keys[auditSum(k.name)] = k
		db.all = append(db.all, k)
	}
}

// findMissing judges a record above the compaction. A compaction leaves all of those, and the newest earlier
// record of each key that existed.
func (db *auditedDB) findMissing(r revision.Record, kv revision.KeyValue, previous int64) string {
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

func (db *auditedDB) readSettings(f *dbfile.File) error {
	raft, err := f.Raft()
	if err != nil {
		return err
	}
	db.settings = ApplierSettings{Index: raft.Index, Lags: raft.Term == 0, Compacted: db.compacted}
	return f.Settings(func(bucket string, key, value []byte) {
		err := db.settings.Add(bucket, key, value)
		if err != nil {
			db.doubt = fmt.Sprintf("its database has an undecodable element in the bucket %s", bucket)
		}
	})
}

// findLostLease uses that etcd removes a lease and its keys in one commit.
func (db *auditedDB) findLostLease() string {
	for _, k := range db.all {
		lease := k.keyValue().Lease
		if lease != 0 && !db.settings.HasLease(lease) {
			return fmt.Sprintf("its database lacks lease %x, so that %.128q never expires", uint64(lease), k.name)
		}
	}
	return ""
}

// A logComparison applies the log to the keys that are already as the database has them.
type logComparison struct {
	*auditSurvey
	applier *Applier
	index   uint64 // of the current entry
	// pending are the keys with a record that are not known yet, in the order in which they will be.
	pending  []*auditedKey
	existing bitSet                // of the known keys
	holder   map[int64]*auditedKey // one of those for each lease
	// reached is the least that the revision can be.
	reached int64
	// logged is a revision from which on the log has made every record.
	logged int64
	doubt  string
}

func compareWithLog(db *auditedDB, log Log) (*logComparison, error) {
	s := newAuditSurvey(db)
	err := log.Each(s.add)
	if err != nil {
		return nil, err
	}
	s.finish()
	c := &logComparison{
		auditSurvey: s, applier: NewApplier(db.settings, &s.settings), existing: newBitSet(len(s.sorted)),
		holder: map[int64]*auditedKey{}, reached: 1, logged: math.MaxInt64,
	}
	c.pending = slices.DeleteFunc(slices.Clone(s.sorted), func(k *auditedKey) bool { return !k.hasRecord })
	slices.SortFunc(c.pending, func(a, b *auditedKey) int { return cmp.Compare(a.known, b.known) })
	return c, log.Each(c.apply)
}

func (c *logComparison) apply(index uint64, r *pb.InternalRaftRequest) {
	if index > c.db.settings.Index || c.doubt != "" {
		return
	}
	c.advance(index)
	o := c.applier.Apply(index, r, c)
	switch {
	case o.Lacking != "":
		c.doubt = fmt.Sprintf("its database lacks the change to %s at index %d of its log", o.Lacking, index)
	case o.Accepted == Yes:
		lost := c.findLost(r, o.Writes)
		if lost != nil {
			c.doubt = fmt.Sprintf("its database lacks the write to %.128q at index %d of its log", lost, index)
		}
	case len(r.GetTxn().GetCompare()) == 0:
		for _, op := range o.Writes {
			p := op.GetRequestPut()
			k := c.find(p.GetKey())
			k.echoed = k.echoed || !p.GetIgnoreValue() && PutMayGive(p, k.keyValue())
		}
	}
}

func (c *logComparison) advance(index uint64) {
	c.index = index
	for ; len(c.pending) > 0 && c.pending[0].known < index; c.pending = c.pending[1:] {
		k := c.pending[0]
		c.reached = max(c.reached, k.revision)
		if k.exists() {
			c.existing.Add(int(k.position))
			c.holder[k.keyValue().Lease] = k
		}
	}
}

// findLost returns a key that an accepted request has changed, although the database has no such change.
func (c *logComparison) findLost(r *pb.InternalRaftRequest, writes []*pb.RequestOp) (name []byte) {
	revoked := r.GetLeaseRevoke().GetID()
	if revoked != 0 && c.holder[revoked] != nil {
		return c.holder[revoked].name
	}
	next := c.reached + 1
	for _, op := range writes {
		deletion := op.GetRequestDeleteRange()
		if deletion != nil {
			for i := range c.existing.Within(c.search(deletion.GetKey(), deletion.GetRangeEnd())) {
				return c.sorted[i].name
			}
			continue
		}
		k := c.find(op.GetRequestPut().GetKey())
		if k.settled < c.index || next > c.db.revision {
			return op.GetRequestPut().GetKey()
		}
		c.reached = next
		k.compared = true
		if c.index > c.asked.since {
			c.logged = min(c.logged, k.revision)
		}
	}
	return nil
}

// Holds implements [KeyView].
func (c *logComparison) Holds(condition *pb.Compare) Answer {
	known := func(yield func(revision.KeyValue) bool) {
		for i := range c.existing.Within(c.search(condition.GetKey(), condition.GetRangeEnd())) {
			if !yield(c.sorted[i].keyValue()) {
				return
			}
		}
	}
	isOneKey := len(condition.GetRangeEnd()) == 0
	if c.index > c.final || isOneKey && c.Exists(condition.GetKey()) != Maybe {
		return AnswerOf(ConditionHolds(condition, known))
	}
	for kv := range known {
		if !KeySatisfies(kv, condition) {
			return No
		}
	}
	return Maybe
}

// Exists implements [KeyView].
func (c *logComparison) Exists(name []byte) Answer {
	k := c.find(name)
	if c.index <= k.known {
		return Maybe
	}
	return AnswerOf(k.exists())
}

// Revision implements [KeyView].
func (c *logComparison) Revision() (least, most int64) { return c.reached, c.db.revision }
