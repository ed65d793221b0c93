package recorder

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/wait"
)

const (
	// indexesWaiting is how many finished indexes wait for the store. Further ones are dropped.
	indexesWaiting = 2
	indexAttempts  = 5
)

// queueIndex hands an index over without waiting. The index can be nil.
func (l *openLog) queueIndex(x *changelog.BuiltIndex) {
	if x == nil {
		return
	}
	select {
	case l.indexes <- x:
	default:
		l.warnOfIndex(x, errors.New("earlier indexes still wait for the store"))
	}
}

// storeIndexes runs beside the uploads of segments, until the channel is closed.
func (l *openLog) storeIndexes(ctx context.Context) {
	for x := range l.indexes {
		if err := l.storeIndex(ctx, x); err != nil {
			l.warnOfIndex(x, err)
		}
	}
}

// storeIndex stores an index after its segments. A prune would remove an index that has none.
func (l *openLog) storeIndex(ctx context.Context, x *changelog.BuiltIndex) (err error) {
	isCovered := func(s object.Segment) bool { return s.First <= x.Name.Last }
	for changed := l.queue.change(); slices.ContainsFunc(l.queue.segmentsOf(x.Name.Timeline), isCovered); {
		select {
		case <-changed:
			changed = l.queue.change()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for attempt := 1; ; attempt++ {
		put, cancel := context.WithTimeout(ctx, uploadMin)
		err = x.Store(put, l.o.Repo, l.o.Recipients)
		cancel()
		if err == nil || errors.Is(err, store.Exists) {
			return nil
		}
		if attempt == indexAttempts || wait.Sleep(ctx, backoff(attempt)) != nil {
			return err
		}
	}
}

func (l *openLog) warnOfIndex(x *changelog.BuiltIndex, why error) {
	l.o.Log.Warn("index not stored: searches of these revisions will read more, and restores are not affected",
		"from", x.Name.First, "to", x.Name.Last, "error", why)
}
