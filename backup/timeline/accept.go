package timeline

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// acceptNote is a person's decision for a timeline.
type acceptNote struct {
	Host string    `json:"host"`
	At   time.Time `json:"at"`
	// Over are the timelines that were not chosen.
	Over []object.Timeline `json:"over,omitempty"`
}

// Accept records a person's decision that a timeline is the history that counts. It does so even where no
// break is seen: a machine that trusts fewer keys may see one.
func (h *History) Accept(ctx context.Context, t object.Timeline, host string) error {
	typed := acceptNote{Host: host, At: time.Now().UTC()}
	note, later := typed, false
	for _, l := range h.lines {
		if l.side.Timeline == t {
			later = true
		} else if later || l.standing != established {
			note.Over = append(note.Over, l.side.Timeline)
		}
	}
	own := find(h.lines, t)
	if own != nil && own == h.main && own.accepted != nil && len(h.Open()) == 0 &&
		slices.Equal(note.Over, own.accepted.Over) {
		note.At = own.accepted.At // repeating a decision must not hold old backups any longer
	}
	return errors.Join(putNote(ctx, h.repo, noteKey(t, acceptKind), acceptKind, note),
		putNote(ctx, h.repo, lastAcceptKey, acceptKind, typed))
}

// AcceptedAt returns when a person last typed AcceptCommand; zero if the store does not show it.
func (h *History) AcceptedAt() (at time.Time) {
	if h.lastAccept != nil {
		at = h.lastAccept.At
	}
	for _, l := range h.lines {
		if l.accepted != nil && l.accepted.At.After(at) {
			at = l.accepted.At
		}
	}
	return at
}

// DecidedAfter reports whether a person has restored or accepted a cluster after a state of it that is known
// by its revision and its time. Either will do, since each start of etcd renews the time of its files.
func (h *History) DecidedAfter(id object.ClusterID, rev object.Revision, at time.Time) bool {
	isLater := func(r restoreNote) bool {
		return r.Cluster == id && (r.At.After(at) || rev > 0 && r.Revision > rev)
	}
	return !at.IsZero() && (h.AcceptedAt().After(at) || slices.ContainsFunc(h.restores, isLater))
}

// auditedMax bounds the entries of the audit log that are read for one timeline.
const auditedMax = 200

// readAudited looks for acceptances under release ba2c52c9, which left only an entry in the audit log. It
// reports whether it found any. A master's keys may not be able to read that log.
func (h *History) readAudited(ctx context.Context) (found bool, err error) {
	for _, l := range h.openLines() {
		// Later releases note a break before its first snapshot.
		if l.last == nil || l.origin != nil && !l.notedLate {
			continue
		}
		l.accepted, err = h.auditedAcceptance(ctx, l)
		if err != nil && !errors.Is(err, store.Denied) {
			return false, err
		}
		found = found || l.accepted != nil
	}
	return found, nil
}

func (h *History) auditedAcceptance(ctx context.Context, l *line) (*acceptNote, error) {
	const timeDigits = 10 // of a ULID
	after := object.AuditPrefix + l.first.ID.Time().Format("2006-01/") + string(l.first.ID[:timeDigits])
	read := 0
	for info, err := range h.repo.Store().List(ctx, object.AuditPrefix, after) {
		read++
		if err != nil || read > auditedMax {
			return nil, err
		}
		e, signed, err := getSigned[coord.AuditEntry](ctx, h, info.Key, "audit")
		switch {
		case err != nil:
			return nil, err
		case e == nil || !h.IsEvidence(signed):
		case e.Command == "backup create" && e.Exit == 0 && !e.Started.After(l.last.ID.Time()) &&
			slices.Contains(e.Flags, "adopt") && !slices.Contains(e.Flags, "from-file"):
			l.audited = h.mayRepeat(signed)
			return &acceptNote{Host: e.Host, At: e.Started}, nil
		}
	}
	return nil, nil
}
