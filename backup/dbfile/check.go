package dbfile

import (
	"context"
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/backup/revision"
)

// Check checks the whole structure: every page referenced once, keys in order, free pages free. If that finds
// nothing, bbolt's own check must agree; it may crash on a file that was not checked before. Memory grows
// with the file, by about 20 MB per GB.
func (f *File) Check(ctx context.Context) error {
	if err := f.read("check", func() error { return f.tree.checkAll(ctx, nil) }); err != nil {
		return err
	}
	if err := f.checkWithBolt(ctx); err != nil {
		return fmt.Errorf("check of db file %s: %w", f.path, err)
	}
	return nil
}

// CheckRecords is Check without bbolt's own, in one pass that also visits every record in order.
func (f *File) CheckRecords(ctx context.Context, visit func(revision.Record)) error {
	return f.read("check", func() error {
		return f.tree.checkRecords(ctx, func(r *stored) { visit(r.Record) })
	})
}

// checkRecords is not for outlines: it takes every value for a whole one.
func (t *tree) checkRecords(ctx context.Context, visit func(*stored)) error {
	var r stored
	return t.checkAll(ctx, func(k, v []byte) (err error) {
		if r.Record, err = revision.ParseRecord(k, v); err == nil {
			r.key = k
			visit(&r)
		}
		return err
	})
}

// checkAll checks the freelist and all buckets, and accounts for every page. Unless record is nil, it is
// called for each element of the key bucket.
func (t *tree) checkAll(ctx context.Context, record func(k, v []byte) error) error {
	seen, err := t.checkBuckets(ctx, nil, record)
	if err != nil || t.Freelist == noFreelist { // pages that were not reached are free
		return err
	}
	for id := range t.Pages {
		if !seen.has(id) {
			return fmt.Errorf("%w: page %d is neither in use nor free", ErrDamaged, id)
		}
	}
	return nil
}

// checkFrom checks the freelist and the small buckets. Of the key bucket it checks the pages that lead to the
// records from a revision on, and to the one before them.
func (t *tree) checkFrom(ctx context.Context, from revision.Revision) error {
	_, err := t.checkBuckets(ctx, revision.Record{Revision: from}.AppendKey(nil), nil)
	return err
}

// checkBuckets returns the pages that it has checked. floor and record apply to the key bucket.
func (t *tree) checkBuckets(ctx context.Context, floor []byte, record func(k, v []byte) error) (
	pageSet, error,
) {
	w := walker{ctx: ctx, tree: t, seen: t.newPageSet()}
	if err := w.checkFreelist(); err != nil {
		return nil, err
	}
	buckets, err := t.readBuckets(&w)
	if err != nil {
		return nil, err
	}
	for name, b := range buckets {
		w.visit, w.floor, w.reverse = func(_, _ []byte) error { return nil }, nil, false
		if name == string(keyBucket) {
			if w.floor, w.reverse = floor, floor != nil; record != nil {
				w.visit = record
			}
		}
		if err := w.walkBucket(b); err != nil {
			return nil, fmt.Errorf("bucket %q: %w", name, err)
		}
	}
	return w.seen, nil
}

// checkFreelist checks the stored list of free pages, if there is one.
func (w *walker) checkFreelist() error {
	if w.tree.Freelist == noFreelist {
		return nil
	}
	p, err := w.pageOnce(w.tree.Freelist)
	if err != nil {
		return err
	}
	if p.flags != freelistFlag {
		return fmt.Errorf("%w: page %d is not a freelist", ErrDamaged, p.id)
	}
	ids, count := p.b[pageHeaderSize:], uint64(p.count)
	if count == 0xFFFF { // too many for the header: the first element is the number
		count = order.Uint64(ids)
		ids = ids[8:]
	}
	if count > uint64(len(ids)/8) {
		return fmt.Errorf("%w: page %d cannot list %d free pages", ErrDamaged, p.id, count)
	}
	for i := range count {
		id := order.Uint64(ids[8*i:])
		if id < 2 || id >= w.tree.Pages {
			return fmt.Errorf("%w: free page %d of %d", ErrDamaged, id, w.tree.Pages)
		}
		if err := w.seen.addPages(id, 1); err != nil {
			return err
		}
	}
	return nil
}

// checkWithBolt runs bbolt's check.
func (f *File) checkWithBolt(ctx context.Context) (err error) {
	db, err := bolt.Open(f.path, 0o400, &bolt.Options{
		ReadOnly: true, FreelistType: bolt.FreelistMapType, Timeout: lockWait,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return db.View(func(tx *bolt.Tx) error {
		var first error
		for err := range tx.Check() { // it has to be drained: bbolt's goroutine ends only then
			if first == nil {
				first = fmt.Errorf("%w: bbolt: %w", ErrDamaged, err)
			}
		}
		return errors.Join(first, ctx.Err())
	})
}
