package timeline

import (
	"context"
	"hash/maphash"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// overlapEventsMax bounds an Overlap. Only a segment with a huge transaction has more.
const overlapEventsMax = 1 << 19

// An Overlap has consecutive events of revisions that a snapshot has too. The zero value is empty.
type Overlap struct {
	events []overlapEvent
	cut    bool // the last revision may have more events
}

// An event has a hash of its value, which also tells a deletion from a put.
type overlapEvent struct {
	at    revision.Revision
	sub   int64
	value uint64
}

func overlapEventOf(r revision.Record) overlapEvent {
	return overlapEvent{r.Revision, r.Sub, maphash.Bytes(hashSeed, r.Value)}
}

// Add adds the next event.
func (o *Overlap) Add(r revision.Record) {
	o.cut = len(o.events) == overlapEventsMax
	if !o.cut {
		o.events = append(o.events, overlapEventOf(r))
	}
}

// Compare returns an [*ContradictionError] unless the file has the same records, apart from those that a compaction may
// have removed.
func (o *Overlap) Compare(ctx context.Context, f *dbfile.File) error {
	_, compact, err := f.Revisions()
	if err != nil || len(o.events) == 0 {
		return err
	}
	i := len(o.events) - 1
	last := o.events[i].at
	if o.cut {
		last--
	}
	// skipAbsent passes the events that need not be in the file, down to one that it has.
	skipAbsent := func(stored overlapEvent) {
		for i >= 0 && o.events[i] != stored && (o.events[i].at <= compact || o.events[i].at > last) {
			i--
		}
	}
	var other revision.Revision
	err = f.Records(ctx, o.events[0].at, last, true, func(r revision.Record) (bool, error) {
		stored := overlapEventOf(r)
		skipAbsent(stored)
		if i < 0 || o.events[i] != stored {
			other = r.Revision
			return false, nil
		}
		i--
		return true, nil
	})
	skipAbsent(overlapEvent{})
	switch {
	case err != nil:
		return err
	case i >= 0 && o.events[i].at > other:
		return &ContradictionError{o.events[i].at, "is missing from the snapshot: etcd has lost keys without deletions"}
	case other != 0:
		return &ContradictionError{other, "has other changes than the snapshot"}
	}
	return nil
}
