package timeline

import (
	"cmp"
	"context"
	"errors"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// originNote says why a timeline began.
type originNote struct {
	Cause string `json:"cause,omitempty"`
	// After is the established timeline then. Pruning may remove the backups that show which one came first.
	After object.Timeline `json:"after,omitzero"`
	// Resumes reports that the established history has returned after a break.
	Resumes bool `json:"resumes,omitempty"`
}

// NoteOrigin records how the timeline of a cluster's snapshot came about, before that is stored, since the
// objects that show it now may be pruned or replaced. cause is what the snapshot's content showed, and
// resumes the result of Resumes.
func (h *History) NoteOrigin(ctx context.Context, t object.Timeline, c Cluster, cause string, resumes bool,
) error {
	before := h.main
	if cause != "" {
		before = cmp.Or(h.defaultImport(), before)
	}
	if before == nil {
		return nil
	}
	note := originNote{After: before.side.Timeline, Resumes: resumes}
	l := find(h.lines, t)
	if l == nil {
		l = &line{side: Side{Timeline: t, Revision: c.Revision}, standing: undecided}
		l.cause = cmp.Or(cause, h.causeOf(l))
		l.restore = h.restoreOf(t, c.Revision, h.now)
	}
	err := h.repeatExplanation(ctx, l)
	switch {
	case resumes:
	case l.origin != nil:
		return err
	case l.restore != nil && l.last == nil:
	case l.standing == undecided && l.cause != "":
		note.Cause = l.cause
	case l.last == nil && before != h.main: // a recorder has begun it, and knew nothing of the import
		note.Cause = cause
	default:
		return err
	}
	return errors.Join(err, putNote(ctx, h.repo, noteKey(t, originKind), originKind, note))
}

// repeatExplanation copies the record that explains a line into a note of that line.
func (h *History) repeatExplanation(ctx context.Context, l *line) error {
	t := l.side.Timeline
	switch {
	case l.audited:
		return putNote(ctx, h.repo, noteKey(t, acceptKind), acceptKind, *l.accepted)
	case l.restore != nil && l.restore.repeatable && !h.has(noteKey(t, restoreKind)):
		return putNote(ctx, h.repo, noteKey(t, restoreKind), restoreKind, *l.restore)
	}
	return nil
}

// mayRepeat reports whether this host can sign a copy of a record without lending it any trust.
func (h *History) mayRepeat(v trust.Verdict) bool {
	p := h.repo.Trust()
	return p == nil || v.State == trust.Trusted && p.Ring.IsHostElsewhere(v.Key)
}
