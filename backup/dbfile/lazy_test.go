package dbfile

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/backup/revision"
)

// TestLazyEdit checks that a lazy edit appends to a file with a damaged first page of records, and that
// everything that could lead bbolt to that page checks it first.
func TestLazyEdit(t *testing.T) {
	data := sample(t)
	tr, err := openTree(data)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := tr.keys()
	if err != nil {
		t.Fatal(err)
	}
	_, first, err := tr.pageOf(t, keys.root).branch(0)
	if err != nil {
		t.Fatal(err)
	}
	order.PutUint32(data[first*uint64(tr.PageSize)+12:], 1<<30) // overflow pages, which bbolt would accept
	put := func(e *Edit, at revision.Revision) error {
		_, err := e.Put(revision.Record{Revision: at, Value: []byte("\x0a\x01k")})
		return err
	}
	for name, c := range map[string]struct {
		edit func(*Edit) error
		want error
	}{
		"append":  {func(e *Edit) error { return errors.Join(put(e, e.rev+1), e.Finish()) }, nil},
		"overlap": {func(e *Edit) error { return put(e, 1) }, ErrDamaged},
		"leases": {
			func(e *Edit) error { _, err := e.LeasesInUse(t.Context(), 0, nil); return err }, ErrDamaged,
		},
		"rewind": {func(e *Edit) error { _, err := e.Rewind(t.Context(), e.rev-1); return err }, ErrDamaged},
	} {
		e, err := OpenEdit(t.Context(), write(t, t.TempDir(), data), EditOptions{Lazy: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.edit(e); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		e.Abort()
	}
}

// TestForgedMeta: bbolt chose another meta page than the one that was checked or written. So it trusted an
// unchecked tree and list of free pages, and an update was lost without an error.
func TestForgedMeta(t *testing.T) {
	good := sample(t)
	tr, err := openTree(good)
	if err != nil {
		t.Fatal(err)
	}
	for name, forge := range map[string]func(second *meta){
		"the number wraps in skipScan":   func(m *meta) { m.Txid = math.MaxUint64 },
		"the number wraps in the commit": func(m *meta) { m.Txid = math.MaxUint64 - 1 },
		"another page size":              func(m *meta) { m.Txid, m.PageSize = m.Txid|1+100, 2*m.PageSize },
	} {
		data, m := slices.Clone(good), tr.meta
		forge(&m)
		b := data[tr.PageSize+pageHeaderSize:]
		binary.Encode(b, order, m)
		order.PutUint64(b[metaSize-8:], metaSum(b))
		path := write(t, t.TempDir(), data)
		err := Update(path, func(tx *bolt.Tx) error { return tx.DeleteBucket(keyBucket) })
		if !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v, want ErrDamaged; reading the deleted records: %v", name, err, use(t, path))
		}
	}
}
