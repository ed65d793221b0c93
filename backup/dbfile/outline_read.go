package dbfile

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/maphash"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/rootdir"
)

// A History is what a File and the outline of a file both know. The methods are those of File. For an
// outline they return the same results and errors, or else an OutlineUndecidedError.
type History interface {
	Revisions() (rev, compact revision.Revision, err error)
	Info(ctx context.Context) (Info, error)
	HashKV(ctx context.Context, at, compact revision.Revision) (uint32, error)
	// Records of an outline is undecided for revisions that it was not asked to keep.
	Records(ctx context.Context, from, last revision.Revision, backwards bool,
		visit func(revision.Record) (more bool, err error)) error
	Close() error
}

// OpenOutline opens the outline at path, which has this index.
func OpenOutline(path string, index *OutlineIndex) (History, error) {
	file, err := rootdir.OpenNamed(path)
	if err == nil {
		f := &File{path: path, file: file, maxSlots: maxSlots}
		if err = f.mapOutline(index); err == nil {
			return f, nil
		}
		err = errors.Join(err, f.Close())
	}
	return nil, fmt.Errorf("open db file %s: %w", path, err)
}

func (f *File) mapOutline(index *OutlineIndex) error {
	st, err := f.file.Stat()
	if err != nil {
		return err
	}
	if err := f.setSize(index.Size); err != nil {
		return err
	}
	m, err := newestMeta(index.Head[:min(int64(len(index.Head)), f.size)], f.size)
	if err != nil {
		return err
	}
	if int(m.PageSize) != index.PageSize {
		return undecided("pages of %d bytes", m.PageSize)
	}
	err = f.mapBytes(st.Size())
	f.tree = tree{data: f.data, meta: m, outline: index}
	return err
}

// outlinedPage is the end of pageAt for an outline.
func outlinedPage(id uint64, b []byte, form PageForm) (page, error) {
	if flags := order.Uint16(b[8:]); form == FormHeader && (flags == leafFlag || flags == branchFlag) {
		return page{}, undecided("page %d, which has %d overflow pages", id, order.Uint32(b[12:]))
	}
	p, err := newPage(id, b)
	p.stubs = form == FormStubs
	return p, err
}

func undecided(format string, args ...any) error {
	return &OutlineUndecidedError{Part: fmt.Sprintf(format, args...)}
}

// stored is a record as a file or an outline has it.
type stored struct {
	revision.Record
	key  []byte
	stub bool // Value is a ValueStub
}

// walkRecords visits the records of the key bucket b in order, or in reverse.
func (t *tree) walkRecords(ctx context.Context, b bucket, reverse bool, visit func(*stored) error) error {
	w := walker{ctx: ctx, tree: t, seen: t.newPageSet(), reverse: reverse}
	var r stored
	w.visit = func(k, v []byte) (err error) {
		if r.Record, err = revision.ParseRecord(k, v); err != nil {
			return err
		}
		r.key, r.stub = k, w.stubs
		return visit(&r)
	}
	return w.walkBucket(b)
}

// keySeed returns a random seed for hashKey, with which no file can be crafted whose keys collide.
func (t *tree) keySeed() maphash.Seed {
	if t.outline != nil {
		return t.outline.Seed
	}
	return maphash.MakeSeed()
}

// hashKey returns the hash of the key that the record changes, and false if that key is empty.
func (r *stored) hashKey(seed maphash.Seed) (hash uint64, named bool, err error) {
	if r.stub {
		hash, named = ValueStub(r.Value).Key()
		return hash, named, nil
	}
	name, err := r.Key()
	return maphash.Bytes(seed, name), len(name) > 0, err
}

// updateCRC adds the revision key and the value to a CRC-32C.
func (r *stored) updateCRC(crc uint32) uint32 {
	if r.stub {
		return ValueStub(r.Value).UpdateCRC(crc)
	}
	return crc32.Update(crc32.Update(crc, castagnoli, r.key), castagnoli, r.Value)
}
