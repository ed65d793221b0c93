package dbfile

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"os"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/backup/revision"
)

// Update runs fn in one transaction on the db file at path, and does not make the result durable. It costs a
// few reads whatever the file's size. After an error, discard the file.
func Update(path string, fn func(*bolt.Tx) error) (err error) {
	defer guardEdit(&err, "edit %s", path)()
	f, err := Open(path)
	if err != nil {
		return err
	}
	m, size := f.tree.meta, int(f.size)
	if err := errors.Join(f.checkEdit(), f.Close()); err != nil {
		return err
	}
	if err := skipScan(path, m); err != nil {
		return err
	}
	db, err := openForWriting(path, size+updateGrowth, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }() // also after a panic
	return db.Update(fn)
}

// updateGrowth is the address space for what an Update adds.
const updateGrowth = 64 << 20

// checkEdit checks what bbolt trusts during an Update: the freelist, every page of every bucket except the
// keys', and of those the pages that lead to the last one. bbolt would read whatever memory a damaged page
// points at.
func (f *File) checkEdit() error {
	return f.guard(func() error { return f.tree.checkFrom(context.Background(), math.MaxInt64) })
}

// skipScan commits a meta page with an empty list of free pages, so that bbolt does not search for them when
// it opens the file next.
//
// etcd's files have no such list. Opening one for writing walks the whole tree to rebuild it: half a second
// and 50 MB for every 2 GB. A few edits do not need it: with an empty list, bbolt appends. Their commit drops
// the list again, so etcd starts with a file like its own.
//
// This is a transaction as bbolt makes it: the other meta slot, a higher number, a checksum. After a crash
// the older meta page is valid. A stored list is replaced too: only a walk of the whole tree could show that
// its pages are free.
func skipScan(path string, m meta) (err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size := int64(m.PageSize)
	m.Freelist, m.Pages, m.Txid = m.Pages, m.Pages+1, m.Txid+1
	if _, err := f.WriteAt(newHeader(m.Freelist, freelistFlag, size), int64(m.Freelist)*size); err != nil {
		return err
	}
	slot := m.Txid % 2
	page, err := binary.Append(newHeader(slot, metaFlag, pageHeaderSize), order, m)
	if err != nil {
		return err
	}
	order.PutUint64(page[len(page)-8:], metaSum(page[pageHeaderSize:]))
	_, err = f.WriteAt(page, int64(slot)*size)
	return err
}

// newHeader returns the first bytes of an empty page.
func newHeader(id uint64, flags uint16, length int64) []byte {
	b := make([]byte, length)
	order.PutUint64(b, id)
	order.PutUint16(b[8:], flags)
	return b
}

// Bump adds an empty record at a new revision and schedules a compaction there, as etcdutl does. etcd runs it
// when it starts, and then tells every watcher of an earlier revision to read again.
func Bump(tx *bolt.Tx, to revision.Revision) error {
	at := revision.Record{Revision: to}.AppendKey(nil)
	return errors.Join(
		tx.Bucket(keyBucket).Put(at, []byte{}),
		tx.Bucket(metaBucket).Put(scheduledCompact, at),
	)
}

// BumpFile is Bump for the db file at path.
func BumpFile(path string, to revision.Revision) error {
	return Update(path, func(tx *bolt.Tx) error { return Bump(tx, to) })
}
