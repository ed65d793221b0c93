package dbfile

import (
	"errors"
	"testing"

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
