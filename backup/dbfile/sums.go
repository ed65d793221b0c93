package dbfile

import (
	"context"
	"fmt"

	"etcd-steward/backup/revision"
)

// FirstRecords visits the CRC-32C of each revision's first record, oldest first, until visit returns false.
// It reports records without a key, which a revision bump leaves. Revisions whose first record was compacted
// are left out. It also works on an outline.
func FirstRecords(ctx context.Context, h History,
	visit func(_ revision.Revision, sum uint32, keyless bool) bool,
) error {
	f, ok := h.(*File)
	if !ok {
		return fmt.Errorf("read checksums: %T is not a db file", h)
	}
	return f.read("checksums", func() error {
		keys, err := f.tree.keys()
		if err != nil {
			return err
		}
		seed := f.tree.keySeed()
		return f.tree.walkRecords(ctx, keys, false, func(r *stored) error {
			if r.Sub != 0 {
				return nil
			}
			_, named, err := r.hashKey(seed)
			if err == nil && !visit(r.Revision, r.updateCRC(0), !named) {
				return errStop
			}
			return err
		})
	})
}

// KeysAt returns the number of keys at a revision that is not compacted. It also works on an outline.
func KeysAt(ctx context.Context, h History, at revision.Revision) (keys int64, err error) {
	f, ok := h.(*File)
	if !ok {
		return 0, fmt.Errorf("count keys: %T is not a db file", h)
	}
	err = f.read("keys", func() error {
		counted, err := f.beginHistory(ctx, at, 0)
		if err == nil {
			keys = counted.keys
		}
		return err
	})
	return keys, err
}
