package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// faultsMax is how many watches in a row must omit revisions before these are given up.
const faultsMax = 3

// conclude returns why recording is interrupted, or errAgain if it continues in another way.
func (f *follower) conclude(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	k := &f.known
	undecodable := errors.Is(err, revision.ErrMalformedMessage)
	unreadable := undecodable || errors.Is(err, ErrMessageTooLarge)
	k.compared = unreadable && (k.compared || f.tail.check.Revision == 0)
	f.tail.rollback()
	f.late = false
	f.wakeFlush()
	e, ok := errors.AsType[*troubleError](err)
	if !ok {
		e = &troubleError{}
	}
	if e.trouble == watchOmits || e.trouble == watchRepeats || e.trouble == uncompared || undecodable {
		if k.faults++; k.faults < faultsMax {
			return err
		}
	}
	compacted, isCompacted := errors.AsType[*CompactedError](err)
	next := f.tail.have + 1
	switch {
	case isCompacted:
		err = f.afterCompaction(ctx, compacted.Compacted)
	case e.trouble == watchOmits:
		err = f.gap(e.rev, GapMissing, "the member has no events of them", true)
	case e.trouble == watchRepeats:
		err = f.skipTo(ctx, next, GapRepeated, "the member repeats events and sends no others")
	case e.trouble == historyChanged:
		err = f.otherHistory(ctx, e)
	case e.trouble == uncompared:
		err = f.doubt(ctx)
	case e.trouble == timelineEnded:
		f.endTimeline(ctx, e.text)
		err = nil
	case e.trouble == eventOversized:
		if err = f.gap(e.rev, GapOversized, e.text, true); err == nil {
			k.plain = true // the member need not send it again
		}
	case errors.Is(err, ErrMessageTooLarge):
		err = f.tooLarge(ctx)
	case undecodable && !k.plain:
		err = f.watchAfterEnd(ctx)
	case undecodable:
		err = f.skipAll(ctx, GapUndecodable, "the member's messages about them cannot be decoded")
	case e.trouble == logBehind:
		err = f.skipTo(ctx, next, GapBehind,
			"the recorder was too far behind; a full snapshot holds those since its compaction")
	default:
		if e.trouble == watchSilent {
			k.stalls++
		}
		return err
	}
	return cmp.Or(err, errAgain)
}

// afterCompaction continues where the member's history begins now.
func (f *follower) afterCompaction(ctx context.Context, at object.Revision) error {
	if at > f.tail.have+1 {
		return f.skipTo(ctx, at, GapCompacted,
			fmt.Sprintf("history was compacted at %d before they were recorded", at))
	}
	f.tail.count = uncounted // the compaction may have removed deletions (etcd before 3.5.18)
	return f.watchAfterEnd(ctx)
}

// watchAfterEnd has the next watch begin right after the log's end, which the member cannot send again.
func (f *follower) watchAfterEnd(ctx context.Context) error {
	k := &f.known
	if k.check.Revision > 0 && !k.compared || f.tail.inDoubt {
		return f.doubt(ctx)
	}
	k.check, k.plain, k.decided = fingerprint{}, true, true
	return nil
}

// skipTo gives revisions up. The log continues at the newest snapshot, if that is at least at `at` and near
// enough, or else at the cluster's newest revision, which takes a snapshot.
func (f *follower) skipTo(ctx context.Context, at object.Revision, reason GapReason, why string) error {
	rev, _, err := f.m.newest(ctx)
	if err != nil {
		return err
	}
	rev = max(rev, at)
	if c, err := repo.BackupCatalog(ctx, f.o.Repo); err == nil {
		if s := newestSnapshot(c, f.known.timeline).Revision; s >= at && s <= rev && rev-s <= f.o.CatchUpMax {
			return f.gap(s, reason, why, false)
		}
	}
	return f.gap(rev, reason, why, true)
}

// skipAll gives up everything up to the cluster's newest revision, and continues right after it: the member
// need not send any of it again.
func (f *follower) skipAll(ctx context.Context, reason GapReason, why string) error {
	now, _, err := f.m.newest(ctx)
	if err != nil || now <= f.tail.have {
		return err
	}
	if err := f.gap(now, reason, why, true); err != nil {
		return err
	}
	f.known.plain = true
	return nil
}

// otherHistory decides what it means that a recorded revision now holds other events.
func (f *follower) otherHistory(ctx context.Context, e *troubleError) error {
	// A compaction at this very revision may have removed events (etcd before 3.5.18), which proves nothing.
	held, err := f.m.holds(ctx, e.rev-1)
	switch {
	case err != nil:
		return err
	case !held:
		return f.doubt(ctx)
	}
	return f.contradicted(ctx, e.text)
}

// tooLarge decides what to do about a message that is longer than what is read of a watch: first ask for
// fragments, then begin after what is recorded, so that less comes at once, and only then give up what the
// member has to send.
func (f *follower) tooLarge(ctx context.Context) error {
	k := &f.known
	switch {
	case !k.large:
		k.large = true
		return nil
	case !k.plain:
		return f.watchAfterEnd(ctx)
	}
	return f.skipAll(ctx, GapOversized, fmt.Sprintf(
		"the member sends them in a message of more than %d MiB (see --max-request-bytes)", f.piece>>20))
}

// bulkyRevision is the average size from which missing revisions are asked for in fragments at once. Below
// it, cutting many small events would cost etcd more.
const bulkyRevision = 8 << 10

// bulky reports whether missing revisions are probably large, judged by the database's growth since the
// newest snapshot. A message that is not cut would then be refused, after etcd had built it in memory.
func bulky(grown int64, missing object.Revision) bool {
	return missing > 0 && grown > wholeMax && grown/int64(missing) > bulkyRevision
}
