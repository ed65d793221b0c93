package keyscmd

import (
	"context"
	"fmt"
	"hash/maphash"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
)

var keySeed = maphash.MakeSeed()

// sumOf stands for a key in a set, where it takes less memory.
func sumOf(key []byte) uint64 { return maphash.Bytes(keySeed, key) }

// onTimeline returns another revision of the restore point's history.
func (r *applyRun) onTimeline(revision int64) point.Point {
	return point.Point{
		Timeline: r.Point.Timeline, Revision: object.Revision(revision),
		Without: strings.Join(r.given.point.Without, ","),
	}
}

// selectDeleted returns a test for the keys that --deleted-at and --deleted-until mean. It refuses a key
// whose last value the restore point lacks.
func (r *applyRun) selectDeleted(ctx context.Context) (func([]byte) bool, error) {
	first := r.onTimeline(r.given.deletedAt)
	last := r.onTimeline(max(r.given.deletedAt, r.given.deletedUntil))
	span, err := r.stored.LocateSpan(ctx, first, last)
	if err != nil {
		return nil, r.adviseOnDeletion(err)
	}
	deleted := map[uint64]bool{}
	written := map[uint64]object.Revision{}
	for change, err := range r.stored.Changes(ctx, span, r.job.Range) {
		if err != nil {
			return nil, err
		}
		sum := sumOf(change.KeyValue.Key)
		switch {
		case change.Revision < first.Revision, keys.IsOfSteward(change.KeyValue.Key):
		case !change.Deleted:
			written[sum] = change.Revision
		case written[sum] != 0 && written[sum] < change.Revision:
			return nil, fail.Refused(fmt.Errorf("key %q was written at revision %d, between the deletions",
				change.KeyValue.Key, written[sum]), hint.F("undo them separately: %s",
				r.given.deletionsOf(r.session, r.given.file.Args()...)))
		default:
			deleted[sum] = true
		}
	}
	return func(key []byte) bool { return deleted[sumOf(key)] }, nil
}

// deletedWithin is how far back a run without a restore point looks for deletions, as in `kube apply`.
const deletedWithin = 24 * time.Hour

// explainIdleRun ends a run that had nothing to write because the newest point may already have the mistake.
func (r *applyRun) explainIdleRun(ctx context.Context) error {
	s, o := r.session, r.given
	missing, last, err := r.countDeleted(ctx)
	if err != nil {
		s.Warn("cannot search for deleted keys: %v", err)
	}
	if missing == 0 {
		s.Note("this is the newest restore point; for earlier values: %s", o.historyOf(s))
		return ctx.Err()
	}
	advice := hint.F("for the deletions, each with its undo: %s; for earlier values: %s",
		o.deletionsOf(s, "--since", "24h"), o.historyOf(s))
	deleted := term.Counted(missing, "key was", "keys were") + " deleted before it"
	repeatsWork := r.isRepeat && int64(last) <= r.lastRun.Ended // a later deletion is another mistake
	if repeatsWork || s.Given(&o.point.ID, &o.point.Revision) {
		s.Note("this is the newest restore point, and %s; %s", deleted, advice)
		return nil
	}
	return session.Wanting(advice, "the newest restore point has nothing to restore; %s", deleted)
}

// countDeleted counts the selected keys that were deleted recently and are still missing, apart from those
// that are known to have had a lease. last is the revision of the last of those deletions.
func (r *applyRun) countDeleted(ctx context.Context) (count int, last object.Revision, _ error) {
	since := keys.ApproximateStart(time.Now().Add(-deletedWithin))
	until := r.onTimeline(int64(r.Point.Revision))
	period, err := r.stored.LocatePeriod(ctx, keys.Window{Since: since, Until: until, Gaps: true})
	if err != nil {
		return 0, 0, err
	}
	missing := map[uint64]object.Revision{}
	leased := map[uint64]bool{}
	for change, err := range r.stored.Changes(ctx, period.Newest(), r.job.Range) {
		if err != nil {
			return 0, 0, err
		}
		sum := sumOf(change.KeyValue.Key)
		if change.Deleted && !leased[sum] && !keys.IsOfSteward(change.KeyValue.Key) {
			missing[sum] = change.Revision
		} else {
			delete(missing, sum)
		}
		if change.KeyValue.Lease != 0 {
			leased[sum] = true
		} else {
			delete(leased, sum)
		}
	}
	for _, key := range r.Extra.First {
		delete(missing, sumOf(key))
	}
	for _, revision := range missing {
		last = max(last, revision)
	}
	return len(missing), last, nil
}
