package timeline

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/term"
)

// Returned returns why a cluster must not go on with one of its timelines; "" if it may. A snapshot there
// would make the timeline the default again, and so give up the writes of the cluster that has replaced it.
// Only a person may do that, so the writer begins another timeline, behind a break.
func (h *History) Returned(t object.Timeline) string {
	own := find(h.lines, t)
	if !h.Overtaken(t) || t.Cluster == h.main.side.Timeline.Cluster {
		return ""
	}
	isGivenUp := func(l *line) bool {
		return l.side.Timeline.Cluster != t.Cluster && l.standing == established && l.hasOwnWrites()
	}
	if !isGivenUp(h.main) && !slices.ContainsFunc(h.lines[slices.Index(h.lines, own):], isGivenUp) {
		return ""
	}
	return fmt.Sprintf("cluster %s has returned, and lacks the writes of cluster %s, which had replaced it",
		t.Cluster, h.main.side.Timeline.Cluster)
}

// hasOwnWrites is false for a line that cannot be restored, and for one that is still at its restore point.
func (l *line) hasOwnWrites() bool {
	return l.last != nil && (l.restore == nil || max(l.side.Revision, l.logged) > l.restore.Revision)
}

// readFirstWrites lists the change log of a restored cluster that seems idle.
func (h *History) readFirstWrites(ctx context.Context) error {
	if len(h.lines) < 2 || h.main == nil || h.main.hasOwnWrites() {
		return nil
	}
	logged, err := h.segmentFacts(ctx, h.main.side.Timeline, h.main.last)
	for _, f := range logged {
		h.main.logged = max(h.main.logged, f.Revision)
	}
	return err
}

// rollbackNote says that a person has rolled back the restore which made a cluster.
type rollbackNote struct {
	At time.Time `json:"at"`
}

func rollbackKey(id object.ClusterID) string {
	return notesPrefix + id.String() + "." + rollbackKind + ".json"
}

// NoteRollback gives up what a restored cluster has stored so far. Call it after that cluster has stopped,
// and before the earlier one starts.
func NoteRollback(ctx context.Context, r *repo.Repo, id object.ClusterID) error {
	return putNote(ctx, r, rollbackKey(id), rollbackKind, rollbackNote{At: time.Now().UTC()})
}

// rolledBackAt returns zero unless a rollback has ended a line. A repeated restore can get the same ID.
func (l *line) rolledBackAt() time.Time {
	began := l.began
	if l.last == nil { // without a dated mark, it has no date, and nothing to give up
		began = l.mark.Time
	}
	if l.rollback == nil || !l.rollback.At.After(began) || l.accepted != nil {
		return time.Time{}
	}
	return l.rollback.At
}

// IsLatestRestore reports whether a cluster continues the backups as the result of the latest restore. That
// can still be rolled back, so the timeline of the cluster which it replaces must stay open.
func (h *History) IsLatestRestore(c Cluster) bool {
	byDate := func(a, b restoreNote) int { return a.At.Compare(b.At) }
	return len(h.restores) > 0 && slices.MaxFunc(h.restores, byDate).Cluster == c.ID && h.Cause(c) == ""
}

// otherClock is how far the clock of another host may be behind, before its backup seems to precede a
// cluster.
const otherClock = time.Minute

// unacceptedFounding returns when a cluster began empty; zero if it did not, or a person has accepted it
// since.
func (h *History) unacceptedFounding(c Cluster) time.Time {
	switch {
	case c.Founded.IsZero(), h.main == nil, h.AcceptedAt().After(c.Founded):
		return time.Time{}
	case h.main.first.Source.Host != c.Host:
		return c.Founded.Add(-otherClock)
	}
	return c.Founded
}

// beganAnew returns why a cluster with the ID of the current one is another history; "" if it may be the
// same.
func (h *History) beganAnew(c Cluster) string {
	// A wrong clock can date the cluster's own backup earlier, so the store's clock must agree.
	isMisdated := h.main.received.After(c.Founded)
	if c.ID != h.main.side.Timeline.Cluster || isMisdated || h.Judge(c).Relation != RelationOther {
		return ""
	}
	return "the cluster began empty at " + term.Time(c.Founded) + ", after backup " + string(h.main.first.ID)
}

// A Comparer applies [Compare] to the data of a running member, or of a disk.
type Comparer func(Past) (Verdict, error)

// CompareData says whether the data of a cluster continues the established history. It cannot tell after an
// error, or for another cluster ID.
func (h *History) CompareData(ctx context.Context, cluster string, compare Comparer) Answer {
	if h == nil || h.main == nil || cluster != h.main.side.Timeline.Cluster.String() {
		return CannotTell
	}
	past, err := h.Past(ctx, h.main.side.Timeline, h.main.last, h.main.mark)
	if err != nil {
		return CannotTell
	}
	v, err := compare(past)
	if err != nil {
		return CannotTell
	}
	return v.Answer
}

// IsMisdated reports whether a cluster that began empty after the first backup, by its date, continues the
// established history all the same. Its clock was ahead then. The data is read only if the date matters.
func (h *History) IsMisdated(ctx context.Context, d ClusterData, compare Comparer) bool {
	if h == nil || h.main == nil || !d.Founded.After(h.main.began) {
		return false
	}
	// All empty clusters are equal, and after a doubt the timeline may be of two histories.
	isProof := h.main.side.Revision > 1 && !h.has(noteKey(h.main.side.Timeline, doubtsKind))
	return isProof && h.CompareData(ctx, d.Cluster, compare) == Same
}
