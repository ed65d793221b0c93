package recorder

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
)

const (
	// batchBytes is how much of a database file is added to the tail at a time, and then the rest of the
	// revision: only there can a segment end.
	batchBytes = 1 << 20
	// batchMax is the size at which a batch ends within a revision.
	batchMax = 4 * batchBytes
)

// readSnapshot records the revisions from `from` on out of a snapshot of the member. A database file holds
// every revision since its compaction, as the records that a watch would send. The snapshot is not kept.
func (c *catchUp) readSnapshot(ctx context.Context, from object.Revision) error {
	o := c.r.o
	c.r.mu.Lock()
	c.r.known.attempts++ // beforehand, as a failure may end the session
	c.r.mu.Unlock()
	file, err := snapshot.Stream(ctx, o.Cluster,
		snapshot.Member{Endpoint: c.m.Endpoint, ID: c.m.MemberID, ClusterID: c.m.cluster},
		snapshot.SpoolOptions{Dir: o.SnapshotDir, Unsealed: true, StallTimeout: c.stall})
	if err != nil {
		return &unavailableError{err}
	}
	defer func() { _ = file.Close() }()
	switch {
	case file.CompactRevision > from:
		return &CompactedError{From: from, Compacted: file.CompactRevision}
	case file.Revision < c.newest:
		return &unavailableError{fmt.Errorf("the snapshot of %s ends at revision %d, before %d",
			c.m.Endpoint, file.Revision, c.newest)}
	}
	var addErr error // kept apart from the file's errors
	err = dbfile.Read(file.Path(), func(db *dbfile.File) error {
		return eachBatch(ctx, db, from, file.Revision, func(batch []event, partial bool) error {
			leased, err := c.r.addBatch(batch, partial, o.now())
			addErr = c.afterBatch(ctx, from, leased, err)
			return addErr
		})
	})
	if err == nil || addErr != nil {
		return addErr
	}
	return &unavailableError{fmt.Errorf("read the snapshot of %s: %w", c.m.Endpoint, err)}
}

// event is a record of a database file, and the lease that it attaches its key to.
type event struct {
	revision.Record
	lease int64
}

// eachBatch passes on the records of a range of revisions. partial means that the next batch continues the
// last revision.
func eachBatch(ctx context.Context, db *dbfile.File, from, to object.Revision,
	visit func(batch []event, partial bool) error,
) error {
	var batch []event
	size := 0
	err := db.Records(ctx, from, to, false, func(rec revision.Record) (bool, error) {
		if len(rec.Value) == 0 { // written by etcdutl's --bump-revision, and not sent by a watch
			return true, nil
		}
		kv, err := revision.ParseKeyValue(rec.Value)
		if err != nil || len(kv.Key) == 0 {
			return false, errors.Join(fmt.Errorf("revision %d has a record without a key", rec.Revision), err)
		}
		if partial := rec.Sub > 0; size >= batchMax || size >= batchBytes && !partial {
			if err := visit(batch, partial); err != nil {
				return false, err
			}
			batch, size = batch[:0], 0
		}
		batch, size = append(batch, event{rec, kv.Lease}), size+eventHead+len(rec.Value)
		return true, nil
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return visit(batch, false)
}

// addBatch is add for the records of a database file.
func (l *openLog) addBatch(batch []event, partial bool, now time.Time) (leased bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	err = l.extend(func() error {
		for _, ev := range batch {
			if err := l.tail.addEvent(ev.Record, ev.lease, now); err != nil {
				return err
			}
		}
		if partial {
			return nil
		}
		return l.tail.endBatch(now)
	})
	return len(l.tail.leases) > 0, err
}
