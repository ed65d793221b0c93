package dbfile

import (
	"context"

	"etcd-steward/backup/revision"
)

// Current visits the newest record of each key that exists at a revision, in the order of their revisions.
// The file must not be compacted beyond it. Key and record are valid until Close.
func (f *File) Current(ctx context.Context, at revision.Revision,
	visit func(key []byte, r revision.Record) error,
) error {
	return f.read("keys", func() error {
		keys, err := f.tree.keys()
		if err != nil {
			return err
		}
		old, err := f.superseded(ctx, keys, at)
		if err != nil {
			return err
		}
		left := old.records
		return f.tree.walkRecords(ctx, keys, false, func(r *stored) error {
			if left--; left < 0 {
				return errStop
			}
			if r.Tombstone || old.has(left) {
				return nil
			}
			key, err := r.Key()
			if err != nil || len(key) == 0 { // the record of a revision bump
				return err
			}
			return visit(key, r.Record)
		})
	})
}
