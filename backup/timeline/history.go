package timeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

const (
	// unnotedFor is how long a break stays open that only an earlier release has seen.
	unnotedFor = 7 * 24 * time.Hour
	// heldFor is how long retention keeps the earlier history after a person has decided.
	heldFor = 30 * 24 * time.Hour
)

// AcceptCommand accepts the history of the cluster that it backs up.
var AcceptCommand = hint.F("{steward backup create --adopt}")

// ErrForeignFile marks the refusal to import a file that may be of another cluster.
var ErrForeignFile = errors.New("the file may be of another cluster")

// Side is the last known state of one history.
type Side struct {
	// Timeline has the cut 0 if nothing of the history is stored.
	Timeline object.Timeline
	Time     time.Time
	Revision object.Revision
	// Keys is the count in the snapshot of revision KeysAt, which is 0 if there is none.
	Keys   int64
	KeysAt object.Revision
	// Members has their names, if the other side of a break has others.
	Members string
}

// BackedUp reports whether the history has a snapshot.
func (s Side) BackedUp() bool { return s.KeysAt > 0 }

func (s Side) String() string {
	name, keys := "timeline "+s.Timeline.String(), term.Counted(int(s.Keys), "key", "keys")
	if s.Timeline.Cut == 0 {
		name = "cluster " + s.Timeline.Cluster.String()
	}
	switch {
	case !s.BackedUp():
		keys = "not backed up"
	case s.KeysAt != s.Revision:
		keys += fmt.Sprintf(" in its snapshot of revision %d", s.KeysAt)
	}
	if s.Members != "" {
		name += " (members: " + s.Members + ")"
	}
	return fmt.Sprintf("%s: last seen %s, revision %d, %s", name, term.Time(s.Time), s.Revision, keys)
}

// Break is a history that does not continue the one before it.
type Break struct {
	Cause         string
	Before, After Side
	// Began is the time of the first snapshot after the break, if there is one.
	Began time.Time
	// Stray is the host of an etcd that is refused because the earlier history is still recorded.
	Stray string
	// Forked reports that the earlier history ends with a minority of the later one's members.
	Forked bool
}

func (b *Break) nameMembers(before, after []object.ClusterMember) {
	if len(before) > 0 && len(after) > 0 && namesOf(before) != namesOf(after) {
		b.Before.Members = namesOf(before)
		b.After.Members = namesOf(after)
		b.Forked = b.Before.Timeline.Cluster == b.After.Timeline.Cluster && 2*len(before) < len(after) &&
			shared(after, before) == len(before)
	}
}

// History is how the timelines of a repository follow each other.
type History struct {
	repo *repo.Repo
	now  time.Time
	// hasSnapshots includes those that are unfinished, damaged or untrusted.
	hasSnapshots bool

	lines    []*line // of live clusters, oldest first
	imports  []*line
	restores []restoreNote
	// outdated says why the records of some clusters no longer admit them.
	outdated map[object.ClusterID]string
	stray    *strayNote
	compared comparedNote
	split    *membersNote         // see noteSplit
	noted    map[string]time.Time // the notes that exist, and when they were stored
	// lastAccept is the latest acceptance, even if it decided nothing.
	lastAccept *acceptNote
	// unreadable are the lines with unreadAt.
	unreadable []*line
	// main is the established history; nil if no live cluster was ever backed up.
	main  *line
	newer atomic.Pointer[error] // see Newer
}

// Open returns the breaks that wait for a person, oldest first.
func (h *History) Open() (all []Break) {
	for _, l := range h.openLines() {
		b := Break{Cause: l.cause, Before: h.main.side, After: l.side, Began: l.began}
		b.nameMembers(h.main.lastMembers(), l.lastMembers())
		all = append(all, b)
	}
	if s := h.stray; s != nil && h.main != nil && h.now.Sub(s.At) < LiveGrace && !h.supersedes(s) {
		after := Side{Timeline: object.Timeline{Cluster: s.Cluster}, Time: s.At, Revision: s.Revision}
		all = append(all, Break{Cause: s.Cause, Before: h.main.side, After: after, Stray: s.Host})
	}
	return all
}

func (h *History) openLines() []*line {
	return slices.DeleteFunc(slices.Clone(h.lines), func(l *line) bool { return l.standing != undecided })
}

// supersedes reports whether a stray etcd has got a timeline or a decision since it was seen, or was
// replaced.
func (h *History) supersedes(s *strayNote) bool {
	if h.main.members.joinedAfter(s.Host, s.At) {
		return true
	}
	own := h.newestOf(s.Cluster)
	ranBeside := func(l *line) bool {
		return l.standing == established && l.side.Timeline.Cluster != s.Cluster &&
			l.side.Time.After(own.began)
	}
	if own == h.main && own.confirmed.Time().After(s.At) && slices.ContainsFunc(h.lines, ranBeside) {
		return true // it was a replaced history, and is the default again
	}
	return own != nil && (own.standing == undecided || own.accepted != nil && own.accepted.At.After(s.At)) ||
		slices.ContainsFunc(h.restores, func(r restoreNote) bool { return r.At.After(s.At) })
}

// Held returns the earlier histories that retention must keep: while a break is open, and for 30 days after
// the decision.
func (h *History) Held(now time.Time) (all []object.Timeline) {
	open := h.openLines()
	for _, l := range h.lines {
		// A person can still choose any of them. Only the last one is still growing.
		awaitsDecision := len(open) > 0 && l.standing != dismissed && l != open[len(open)-1]
		if l.last != nil && (awaitsDecision || now.Before(l.heldUntil)) {
			all = append(all, l.side.Timeline)
		}
	}
	return all
}

// Aside reports whether a timeline is never the default restore point: it follows a break that was not
// accepted, or it has imported files that do not extend the established history.
func (h *History) Aside(t object.Timeline) bool {
	if l := find(h.lines, t); l != nil {
		return l.standing != established
	}
	l := find(h.imports, t)
	if l == nil || h.extendsMain(l) {
		return false
	}
	chosen, _ := h.Default()
	return t != chosen
}

func find(lines []*line, t object.Timeline) *line {
	if i := slices.IndexFunc(lines, func(l *line) bool { return l.side.Timeline == t }); i >= 0 {
		return lines[i]
	}
	return nil
}

// newestOf returns the timeline that a cluster with this ID would continue; nil if there is none.
func (h *History) newestOf(id object.ClusterID) *line {
	for _, l := range slices.Backward(h.lines) {
		if l.side.Timeline.Cluster == id {
			return l
		}
	}
	return nil
}

// Default returns the timeline that a command means if none is named; false if no backup counts.
func (h *History) Default() (object.Timeline, bool) {
	imported := h.defaultImport()
	switch {
	case imported != nil:
		return imported.side.Timeline, true
	case h.main != nil:
		return h.main.side.Timeline, true
	case len(h.imports) > 0:
		return h.imports[len(h.imports)-1].side.Timeline, true
	}
	return object.Timeline{}, false
}

// Overtaken reports whether a timeline of the established history needs a snapshot to be the default again,
// as after a restore that was given up.
func (h *History) Overtaken(t object.Timeline) bool {
	l := find(h.lines, t)
	return l != nil && l.last != nil && l.standing == established && l != h.main
}

// RecordedAt returns when a recorder last confirmed a timeline's state; zero if none has.
func (h *History) RecordedAt(t object.Timeline) time.Time {
	if l := find(h.lines, t); l != nil {
		return l.mark.Time
	}
	return time.Time{}
}

// Preceding returns the timeline of the established history that was backed up last before t began, and
// whether there is one.
func (h *History) Preceding(t object.Timeline) (earlier object.Timeline, found bool) {
	for _, l := range h.lines {
		if l.side.Timeline == t {
			return earlier, found
		}
		if l.standing == established && l.last != nil {
			earlier, found = l.side.Timeline, true
		}
	}
	return object.Timeline{}, false
}

// Unchecked returns why the established history may follow a break that cannot be seen; "" if nothing says
// so. Such a doubt is no break: nobody has signed its evidence, and it has no earlier side to restore.
func (h *History) Unchecked() string {
	file := h.contradictingImport()
	if file != nil {
		return fmt.Sprintf("the imported file %s has another history than the default backup", file.last.ID)
	}
	if h.main == nil {
		return ""
	}
	// Later lines were compared with this one.
	first := h.lines[slices.IndexFunc(h.lines, func(l *line) bool { return l.last != nil })]
	for _, l := range h.unreadable {
		explains := func(r restoreNote) bool {
			started := h.newestOf(r.Cluster)
			return started != nil && started.side.Revision >= r.Revision && r.At.After(l.unreadAt)
		}
		acceptedSince := func(other *line) bool {
			return other != l && other.accepted != nil && h.AcceptedAt().After(l.unreadAt)
		}
		decided := slices.ContainsFunc(h.restores, explains) || slices.ContainsFunc(h.lines, acceptedSince)
		if !decided && !l.unreadAt.After(first.began) {
			return fmt.Sprintf("the earlier timeline %s has no readable manifest", l.side.Timeline)
		}
	}
	return ""
}

// Established reports whether any backup of a live cluster counts.
func (h *History) Established() bool { return h.main != nil }

// unreadAt tells damage from a stranger's backups, on a timeline of which none counts. It returns the time
// of a backup if its manifest exists and cannot be read, and else zero.
func (h *History) unreadAt(ctx context.Context, e repo.Entry) (time.Time, error) {
	switch _, err := repo.ReadManifest(ctx, h.repo, e); {
	case errors.Is(err, store.NotFound): // pruned meanwhile
		return time.Time{}, nil
	case object.Unusable(err), object.IsRefusal(err):
		return e.Time(), nil
	default:
		return time.Time{}, err
	}
}
