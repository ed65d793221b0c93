package dbfile

import (
	"context"
	"fmt"

	"etcd-steward/backup/revision"
)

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
