package timeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// A standing is what a timeline is to the established history.
type standing int

const (
	established standing = iota
	undecided            // it follows a break
	dismissed            // a person has chosen another history
)

// ContinuedAs begins the reason in the mark of a timeline that ended only because a later one exists.
const ContinuedAs = "continued as timeline "

// judge gives every line its standing, oldest first.
func (h *History) judge() {
	all := h.lines
	h.lines, h.main = nil, nil
	for _, l := range all {
		if h.main != nil && isUnsigned(l) && !isUnsigned(h.main) && h.repo.Trust().Override() == "" {
			continue // anybody may have written it
		}
		l.standing = established
		h.place(l, all)
		h.lines = append(h.lines, l)
		switch {
		case l.standing != established, l.last == nil:
		case h.main == nil, l.succeeds(h.main):
			h.main = l
		default: // clients may have written to it before it was given up
			l.heldUntil = l.side.Time.Add(heldFor)
		}
	}
}

func isUnsigned(l *line) bool { return l.last != nil && l.last.Signed.State == trust.Unsigned }

// succeeds is false for a restored cluster that was given up: the earlier one has had a quorum since this one
// was last backed up or recorded. [History.Returned] keeps writers from storing such a snapshot if that gives
// up any write, so only those of release 0.6.0 and earlier can.
func (l *line) succeeds(earlier *line) bool {
	return l.side.Timeline.Cluster == earlier.side.Timeline.Cluster || l.last.ID > earlier.confirmed ||
		l.recordedAt().After(earlier.confirmed.Time())
}

// place judges a line by those before it.
func (h *History) place(l *line, all []*line) {
	if h.main == nil {
		return
	}
	if at := cmp.Or(dismissal(l, all), l.rolledBackAt()); !at.IsZero() {
		l.standing, l.heldUntil = dismissed, at.Add(heldFor)
		return
	}
	if l.hasOnlyImports() { // they were the default when a break began
		return
	}
	l.restore = h.restoreOf(l)
	if r := l.restore; r != nil && l.accepted == nil {
		// A file, such as a salvage, may lack what the earlier backups have.
		isFile := r.from.Cut == 0 || find(h.imports, r.from) != nil || object.IsArchive(r.from)
		if len(h.openLines()) > 0 || isFile {
			h.decide(r.At, r.from)
		}
		return
	}
	switch l.cause = h.causeOf(l); {
	case l.accepted != nil:
		h.decide(l.accepted.At, l.side.Timeline)
	case l.origin != nil && l.origin.Resumes:
	case l.origin == nil && h.now.Sub(l.began) > unnotedFor && len(h.openLines()) == 0:
	case l.cause != "":
		l.standing = undecided
	}
}

// dismissal returns when a person chose an older timeline over this one; zero if nobody has.
func dismissal(l *line, all []*line) time.Time {
	for _, older := range all[:slices.Index(all, l)] {
		if a := older.accepted; a != nil && slices.Contains(a.Over, l.side.Timeline) &&
			(l.accepted == nil || a.At.After(l.accepted.At)) {
			return a.At
		}
	}
	return time.Time{}
}

// decide closes the open breaks in favour of one timeline.
func (h *History) decide(at time.Time, chosen object.Timeline) {
	for _, l := range h.lines {
		l.heldUntil = at.Add(heldFor)
		switch {
		case l.side.Timeline == chosen:
			l.standing = established
		case l.standing == undecided:
			l.standing = dismissed
		}
	}
}

func (l *line) firstRevision() object.Revision {
	if l.first == nil {
		return l.side.Revision
	}
	return l.first.Database.Revision
}

// restoreOf returns the restore that explains a line, whose first revision is 0 if it is unknown. A restore
// explains one timeline: a restored cluster can lose its data like any other.
func (h *History) restoreOf(l *line) *restoreNote {
	if h.isOutdated(l) {
		return nil
	}
	t, rev, began := l.side.Timeline, l.firstRevision(), l.began
	before := h.newestOf(t.Cluster)
	for _, r := range h.restores {
		switch {
		case r.Cluster != t.Cluster, rev != 0 && rev < r.Revision:
		case r.explains.Cut != 0 && r.explains != t:
		case t.Cut == 1, r.explains == t:
			return &r
		case before == nil, r.At.After(began.Add(time.Minute)): // a daemon can be quicker than the note
		case before.last == nil || r.At.After(before.last.ID.Time()):
			return &r
		}
	}
	return nil
}

// causeOf returns why a line does not continue the established history; "" if nothing says so.
func (h *History) causeOf(l *line) string {
	if l.origin != nil && l.origin.Cause != "" {
		return l.origin.Cause
	}
	if h.main == nil {
		return ""
	}
	c := Cluster{ID: l.side.Timeline.Cluster, Revision: l.firstRevision()}
	if l.first != nil {
		c.Members = l.first.Source.Members
	}
	if why := cmp.Or(h.outdated[c.ID], h.main.contradictedBy(c)); why != "" {
		return why
	}
	if why := h.main.mark.Ended; why != "" && !strings.HasPrefix(why, ContinuedAs) {
		return why
	}
	if open := h.openLines(); len(open) > 0 {
		return open[len(open)-1].cause
	}
	return ""
}

// contradictedBy returns why a cluster does not continue a line, by its ID, revision and members alone; "" if
// it may.
func (l *line) contradictedBy(c Cluster) string {
	if id := l.side.Timeline.Cluster; c.ID != id {
		return fmt.Sprintf("the cluster ID changed from %s to %s", id, c.ID)
	}
	now := Present{
		Revision: c.Revision, Unwritten: c.Unwritten, Strangers: l.last != nil && c.IsStrangerTo(l.last),
	}
	return Compare(Past{Reach: l.side.Revision}, now).Contradiction()
}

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
