package dbfile

import (
	"bytes"
	"fmt"

	"etcd-steward/backup/revision"
)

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
