package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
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
	l.restore = h.restoreOf(l.side.Timeline, l.firstRevision(), l.began)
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

// restoreOf returns the restore that explains a timeline which began at a revision (0: unknown). A restore
// explains one timeline: a restored cluster can lose its data like any other.
func (h *History) restoreOf(t object.Timeline, rev object.Revision, began time.Time) *restoreNote {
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
	if why := h.main.contradictedBy(c); why != "" {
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
