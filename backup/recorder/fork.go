package recorder

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/hint"
)

// fork moves the backlog that begins with a segment to a timeline of its own. The next session compares the
// cluster with what the old timeline has instead, which ends at stored.
func (u *uploader) fork(first object.Segment, stored object.Revision, why string) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.known.timeline == first.Timeline {
		if err := u.sealTail(); err != nil {
			return err
		}
		u.known.located, u.known.forked = false, true
	}
	to, backlog := object.ForkTimeline(first), u.queue.backlog(stored)
	if err := u.queue.move(len(backlog), to); err != nil {
		return err
	}
	u.o.Log.Error("recorded changes kept as another history", "timeline", to.String(),
		"instead_of", first.Timeline.String(), "from", int64(first.First), "to", int64(lastOf(backlog)),
		"reason", why, "hint", hint.F("{steward backup list} shows both").String())
	return errAgain
}

// completeFork gives a fork its snapshot once its last segment is stored. Only an outage is an error: later
// changes must not wait for anything that a repetition does not mend.
func (u *uploader) completeFork(ctx context.Context, t object.Timeline) error {
	if !object.IsFork(t) || len(u.queue.segmentsOf(t)) > 1 {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	err := timeline.CompleteFork(limited, u.o.Repo, t, u.o.Host)
	if err == nil || ctx.Err() != nil ||
		slices.Contains([]store.Kind{store.Unreachable, store.Unavailable}, store.KindOf(err)) {
		return err
	}
	if errors.Is(err, timeline.ErrNoBase) {
		u.o.Log.Error("the other history cannot be restored", "timeline", t.String(), "error", err)
		return nil
	}
	u.o.Log.Error("the other history has no snapshot yet", "timeline", t.String(), "error", err, "hint",
		hint.F("with keys that can read and write backups: {steward backup compact --timeline %s}", t).String())
	return nil
}
