package dbfile

import (
	"context"
	"fmt"

	"etcd-steward/backup/revision"
)

// RevisionSums visits the CRC-32C of each revision's first record, oldest first, until visit returns false.
// Revisions whose first record was compacted are left out. It also works on an outline.
func RevisionSums(ctx context.Context, h History, visit func(revision.Revision, uint32) bool) error {
	f, ok := h.(*File)
	if !ok {
		return fmt.Errorf("read checksums: %T is not a db file", h)
	}
	return f.read("checksums", func() error {
		keys, err := f.tree.keys()
		if err != nil {
			return err
		}
		return f.tree.walkRecords(ctx, keys, false, func(r *stored) error {
			if r.Sub == 0 && !visit(r.Revision, r.updateCRC(0)) {
				return errStop
			}
			return nil
		})
	})
}
