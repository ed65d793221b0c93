package dbfile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

// EditOptions tune an Edit. The zero value suits a restore.
type EditOptions struct {
	// BatchBytes is how many bytes of records one bbolt transaction holds; 0 means 8 MiB. Bbolt keeps a
	// transaction's pages on the heap until it commits, so an Edit takes several times this much memory.
	// Larger batches gain nothing.
	BatchBytes int
	// Durable syncs every transaction, so that a crash leaves an intact file with some of the changes. Its
	// last revision may be incomplete.
	Durable bool
	// Lazy checks only the pages that the Edit reads, so that appending costs the same at any size of the
	// file. Deleting records still checks all. A Durable edit stores the list of free pages in the file, and
	// trusts it the next time. Any other one uses no free pages, and leaves a file without a list.
	Lazy bool
}

const (
	defaultBatchBytes = 8 << 20
	// mmapGrowth is the address space reserved beyond the file's size. If the file grows further, bbolt
	// copies a transaction's records to the heap once more.
	mmapGrowth = 8 << 30
	// fillPercent is what etcd uses for appending records (server/v3 storage/backend/batch_tx.go,
	// UnsafeSeqPut).
	fillPercent = 0.9
)

// The names that etcd gives (server/v3 storage/schema/bucket.go).
var (
	keyBucket        = []byte("key")
	metaBucket       = []byte("meta")
	leaseBucket      = []byte("lease")
	finishedCompact  = []byte("finishedCompactRev")
	scheduledCompact = []byte("scheduledCompactRev")
)

// Edit is a db file opened for writing: the copy of a snapshot that is brought to another revision. It
// changes nothing else, least of all the consistent index and the raft term, which must agree with a WAL that
// a restore writes.
//
// By default nothing is durable before Finish; after a crash, discard the file. An Edit is not safe for
// concurrent use.
type Edit struct {
	db        *bolt.DB
	batch     int            // EditOptions.BatchBytes
	committed func(*bolt.Tx) // waits for the limit on the disk
	// checkFrom must be called before bbolt reads the records from a revision on.
	checkFrom func(revision.Revision) error
	dropList  bool // the stored list of free pages is incomplete

	tx      *bolt.Tx
	records *bolt.Bucket
	key     []byte // the last record's
	arena   []byte // copies of the values that tx refers to
	pending int    // what tx takes on the heap, in about bytes

	rev, compact revision.Revision
	sub          int64        // of the last record put at rev
	begun        bool         // more records of the last one's revision may follow
	same         *bolt.Cursor // in an overlap: the stored record that must come next
	sameRev      revision.Revision
}

// OpenEdit opens the db file at path for writing and cuts off a snapshot's 32-byte trailer. It checks the
// file's structure first, since some kinds of damage make bbolt end the process. It returns ErrInUse for the
// file of a running etcd.
func OpenEdit(ctx context.Context, path string, o EditOptions) (e *Edit, err error) {
	defer guardEdit(&err, "open %s for writing", path)()
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	if o.BatchBytes <= 0 {
		o.BatchBytes = defaultBatchBytes
	}
	e = &Edit{batch: o.BatchBytes, arena: make([]byte, 0, o.BatchBytes)}
	e.committed = func(tx *bolt.Tx) { limitDisk(ctx, path, tx) }
	size, m := f.size, f.tree.meta
	e.dropList = o.Lazy && !o.Durable
	checked := revision.Revision(0)
	err = f.guard(func() (err error) {
		if e.rev, e.compact, err = f.tree.revisions(); err != nil {
			return err
		}
		if !e.dropList && (!o.Lazy || m.Freelist == noFreelist) { // then bbolt walks the whole tree
			return f.tree.checkAll(ctx, nil)
		}
		checked = math.MaxInt64
		return f.tree.checkFrom(ctx, checked)
	})
	e.checkFrom = lazyCheck(ctx, path, checked)
	if err = errors.Join(err, f.Close()); err == nil {
		err = cutTrailer(path, size)
	}
	if err == nil && e.dropList {
		err = skipScan(path, m)
	}
	if err != nil {
		return nil, err
	}
	if e.db, err = openForWriting(path, int(size)+mmapGrowth, 0); err != nil {
		return nil, err
	}
	// Without a stored list, bbolt would also walk the whole tree after a failed commit.
	e.db.NoSync, e.db.NoGrowSync, e.db.NoFreelistSync = !o.Durable, !o.Durable, !o.Lazy
	return e, nil
}

// cutTrailer truncates a file to size. A file of that size keeps its times.
func cutTrailer(path string, size int64) error {
	if st, err := os.Stat(path); err != nil || st.Size() == size {
		return err
	}
	return os.Truncate(path, size)
}

// lazyCheck returns Edit.checkFrom for a file that was checked from a revision on. It reads the last commit,
// which has every page that the open transaction can reach, under the Edit's own lock.
func lazyCheck(ctx context.Context, path string, checked revision.Revision) func(revision.Revision) error {
	return func(from revision.Revision) (err error) {
		if from = max(from, 0); from >= checked {
			return nil
		}
		f := &File{path: path}
		if f.file, err = rootdir.OpenNamed(path); err != nil {
			return err
		}
		if err = f.mapTree(); err == nil {
			err = f.guard(func() error { return f.tree.checkFrom(ctx, from) })
		}
		if err == nil {
			checked = from
		}
		return errors.Join(err, f.Close())
	}
}

// openForWriting opens or creates a db file; pageSize 0 is the machine's.
func openForWriting(path string, mmapBytes, pageSize int) (*bolt.DB, error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{
		Timeout:         lockWait,
		NoFreelistSync:  true, // as etcd does: the free pages are found again at each opening
		FreelistType:    bolt.FreelistMapType,
		InitialMmapSize: mmapBytes,
		NoSync:          true, // Finish syncs once
		NoGrowSync:      true, // growing would sync as well, every 16 MiB
		NoStatistics:    true,
		PageSize:        pageSize,
	})
	if errors.Is(err, berrors.ErrTimeout) {
		return nil, ErrInUse
	}
	return db, err
}

// Revisions returns the file's newest revision and its compaction's: the later one of finished and scheduled,
// as a snapshot taken during a compaction has lost a part of the history before the scheduled one.
func (e *Edit) Revisions() (rev, compact revision.Revision) { return e.rev, e.compact }

// Finish commits, makes the file durable with one sync, and closes it. The caller makes its name in the
// directory durable.
func (e *Edit) Finish() (err error) {
	defer guardEdit(&err, "finish the db file")()
	if e.db == nil {
		return errClosed
	}
	if e.dropList {
		e.db.NoFreelistSync = true
		err = e.beginTx()
	}
	if err == nil {
		err = e.commit()
	}
	if err != nil {
		e.Abort()
		return err
	}
	db := e.db
	e.db = nil
	return errors.Join(db.Sync(), db.Close())
}

var errClosed = errors.New("the db file is closed")

// Abort closes the file without committing; discard it then. After Finish it does nothing.
func (e *Edit) Abort() {
	if e.db == nil {
		return
	}
	if e.tx != nil {
		_ = e.tx.Rollback()
		e.tx = nil
	}
	_ = e.db.Close()
	e.db = nil
}

// beginTx begins a transaction if there is none.
func (e *Edit) beginTx() (err error) {
	if e.tx != nil {
		return nil
	}
	if e.db == nil {
		return errClosed
	}
	if e.tx, err = e.db.Begin(true); err != nil {
		return err
	}
	e.records = e.tx.Bucket(keyBucket)
	e.records.FillPercent = fillPercent
	return nil
}

func (e *Edit) commit() error {
	if e.tx == nil {
		return nil
	}
	tx := e.tx
	e.tx, e.records, e.same, e.arena, e.pending = nil, nil, nil, e.arena[:0], 0
	defer func() {
		if tx.DB() != nil { // a panic: without this, closing the file would wait for the transaction
			_ = tx.Rollback()
		}
	}()
	if err := tx.Commit(); err != nil {
		return err
	}
	e.committed(tx)
	return nil
}

// limitDisk accounts for the pages that a committed transaction has written.
func limitDisk(ctx context.Context, path string, tx *bolt.Tx) {
	stats := tx.Stats()
	disk.WroteTo(ctx, path, stats.GetPageAlloc())
}

// guardEdit makes a panic of bbolt, or a fault in the mapped file, an error, and says in every error what was
// done. Use: defer guardEdit(&err, "read leases")().
func guardEdit(err *error, format string, args ...any) func() {
	old := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(old)
		if r := recover(); r != nil {
			*err = fmt.Errorf("%w: %v", ErrDamaged, r)
		}
		if *err != nil {
			*err = fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), asDamage(*err))
		}
	}
}

// RecordError is returned for a record that does not fit the file: it leaves a hole, or contradicts the file.
type RecordError struct {
	Revision revision.Revision
	Sub      int64
	Problem  string
}

// Error names the revision and the problem.
func (e *RecordError) Error() string {
	return fmt.Sprintf("revision %d, change %d: %s", e.Revision, e.Sub, e.Problem)
}

func recordError(r revision.Record, format string, args ...any) error {
	return &RecordError{r.Revision, r.Sub, fmt.Sprintf(format, args...)}
}

// Put appends a record. Its value may be reused when Put returns.
//
// A record of a revision that the file already has is compared instead (written is false), and a
// [*RecordError] names the first difference, unless compaction has removed the record. A record that does not
// follow the newest one is a *RecordError too.
func (e *Edit) Put(r revision.Record) (written bool, err error) {
	if err := e.beginTx(); err != nil {
		return false, fmt.Errorf("put a record: %w", err)
	}
	e.key = r.AppendKey(e.key[:0])
	if r.Revision < e.rev || r.Revision == e.rev && (!e.begun || r.Sub <= e.sub) {
		return false, e.compareStored(r)
	}
	if err := e.endOverlap(true); err != nil {
		return false, err
	}
	switch {
	case r.Revision > e.rev+1:
		return false, recordError(r, "the file ends at revision %d: those between are missing", e.rev)
	case r.Revision == e.rev && r.Sub != e.sub+1:
		return false, recordError(r, "change %d is missing", e.sub+1)
	case r.Revision > e.rev && r.Sub != 0:
		return false, recordError(r, "change 0 is missing")
	}
	if err := e.store(r.Value); err != nil {
		return false, fmt.Errorf("put revision %d: %w", r.Revision, err)
	}
	e.rev, e.sub, e.begun = r.Revision, r.Sub, true
	return true, nil
}

// recordOverhead is what bbolt keeps on the heap for a record until the transaction commits, beside its
// bytes: small records fill a transaction by their number.
const recordOverhead = 128

// store stores a value under e.key. It keeps a copy until the transaction commits, as bbolt requires. A value
// larger than a whole batch is committed at once instead.
func (e *Edit) store(value []byte) (err error) {
	defer guardEdit(&err, "edit records")()
	size := len(value) + recordOverhead
	if e.pending+size > e.batch {
		if err := e.commit(); err != nil {
			return err
		}
		if err := e.beginTx(); err != nil {
			return err
		}
	}
	if size > e.batch {
		if err := e.records.Put(e.key, value); err != nil {
			return err
		}
		return e.commit()
	}
	start := len(e.arena)
	e.arena = append(e.arena, value...)
	e.pending += size
	return e.records.Put(e.key, e.arena[start:])
}

// compareStored compares a record, under e.key, with the file's. Above the compaction neither side may miss a
// record, so the stored records are read beside the given ones.
func (e *Edit) compareStored(r revision.Record) (err error) {
	defer guardEdit(&err, "compare records")()
	const otherValue = "the file has another value for it"
	if err := e.checkFrom(r.Revision); err != nil {
		return err
	}
	if r.Revision <= e.compact {
		if stored := e.records.Get(e.key); stored != nil && !bytes.Equal(stored, r.Value) {
			return recordError(r, otherValue)
		}
		return nil
	}
	var k, v []byte
	if e.same == nil {
		e.same = e.records.Cursor()
		k, v = e.same.Seek(revision.Record{Revision: r.Revision}.AppendKey(nil))
	} else {
		k, v = e.same.Next()
	}
	e.sameRev = r.Revision
	switch {
	case !bytes.Equal(k, e.key):
		e.same = nil
		return recordError(r, "the file has %x where the record has %x", k, e.key)
	case !bytes.Equal(v, r.Value):
		e.same = nil
		return recordError(r, otherValue)
	}
	return nil
}

// EndSegment says that the last record was the last of its revision, as at the end of a segment. It returns a
// *RecordError if the file has changes of that revision that were not put.
func (e *Edit) EndSegment() error {
	e.begun = false
	return e.endOverlap(false)
}

// endOverlap ends the comparison with stored records. The next of them, if any, must be of another revision;
// if new records follow, there must be none.
func (e *Edit) endOverlap(newFollow bool) (err error) {
	defer guardEdit(&err, "compare records")()
	if e.same == nil {
		return nil
	}
	k, v := e.same.Next()
	e.same = nil
	if k == nil {
		return nil
	}
	if r, err := revision.ParseRecord(k, v); err != nil || newFollow || r.Revision == e.sameRev {
		return recordError(r, "the file has a change that was not given")
	}
	return nil
}

// rewindBatch is how many records one transaction deletes: bbolt keeps every page that it changes on the heap
// until the commit.
const rewindBatch = 10_000

// Rewind deletes the records above r and returns their number. r must not be below the compaction, before
// which history is gone. Leases stay; SetLeases brings them back to r.
func (e *Edit) Rewind(ctx context.Context, r revision.Revision) (deleted int64, err error) {
	defer guardEdit(&err, "rewind to revision %d", r)()
	switch {
	case r < e.compact:
		return 0, fmt.Errorf("history was compacted at revision %d", e.compact)
	case r > e.rev:
		return 0, fmt.Errorf("the file ends at revision %d", e.rev)
	}
	for {
		var keys [][]byte
		if err := e.walkBack(ctx, r+1, func(rec revision.Record) (bool, error) {
			keys = append(keys, rec.AppendKey(nil))
			return len(keys) < rewindBatch, nil
		}); err != nil {
			return deleted, err
		}
		if len(keys) > 0 { // bbolt merges the pages that shrink with their neighbours
			if err := e.checkFrom(0); err != nil {
				return deleted, err
			}
		}
		for _, k := range keys {
			if err := e.records.Delete(k); err != nil {
				return deleted, err
			}
		}
		deleted += int64(len(keys))
		if err := e.commit(); err != nil {
			return deleted, err
		}
		if len(keys) < rewindBatch {
			e.rev, e.sub, e.begun = r, 0, false
			return deleted, nil
		}
	}
}
