package salvage

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/term"
)

// A Report says where a salvage has its keys from, and what is uncertain about it. Pages have no checksums,
// so even one without doubts is not proven.
type Report struct {
	Revision     int64 `json:"revision"`
	FromPages    int64 `json:"keys_from_pages"`
	FromSnapshot int64 `json:"keys_from_snapshot"`
	FromLog      int64 `json:"keys_from_log"`
	// Missing are revisions whose records may be lost. A key that was last written in them is then outdated
	// or missing, and one that was deleted in them is back.
	Missing []Revisions `json:"missing_revisions,omitempty"`
	// Unvouched keys were found outside the best tree, and may be back from deletion.
	Unvouched Names `json:"maybe_deleted,omitzero"`
	// Stale keys are known to have had a lost or torn record, and may not have their last value.
	Stale Names `json:"maybe_stale,omitzero"`
	// Undecided has the first key, or the lease, of each request that etcd may have decided otherwise.
	Undecided Names `json:"undecided_writes,omitzero"`
	// Orphans are objects of Kubernetes whose owners are all missing. The caller finds them.
	Orphans Names `json:"objects_without_owner,omitzero"`
	// Unaligned means that the log has writes, and nothing shows which of them the database had.
	Unaligned bool `json:"log_unaligned,omitempty"`
	// SnapshotUnproven means that the older snapshot was used, although nothing shows that it has the same
	// history.
	SnapshotUnproven bool `json:"snapshot_unproven,omitempty"`
	// GuessedLeases counts the leases whose lifetime is lost.
	GuessedLeases int        `json:"guessed_leases,omitempty"`
	Users         UsersState `json:"users"`

	// Applied is the index of the last log entry that the database is known to have included.
	Applied uint64 `json:"-"`
	// NoRecords means that the damaged file had none.
	NoRecords bool `json:"-"`
	// UsedSnapshot is false if the older snapshot has another history.
	UsedSnapshot bool `json:"-"`
	// PredatesLog reports whether the database had data before the first entry of its log.
	PredatesLog bool `json:"-"`
}

// Revisions is a range that includes both ends.
type Revisions struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

func (r Revisions) String() string {
	if r.First == r.Last {
		return strconv.FormatInt(r.First, 10)
	}
	return fmt.Sprintf("%d to %d", r.First, r.Last)
}

// UsersState says what became of users, roles and the switch for authentication.
type UsersState string

// The states.
const (
	UsersKept UsersState = "kept"
	// UsersOutdated may lack their last changes.
	UsersOutdated UsersState = "outdated"
	// UsersLost means that authentication was on, and is off: nobody could log in otherwise.
	UsersLost UsersState = "lost"
	// UsersUnknown means that authentication is off, and nothing shows whether it was on.
	UsersUnknown UsersState = "unknown"
)

// Names counts keys or objects, and has the first of them.
type Names struct {
	Count int      `json:"count"`
	First []string `json:"first"`
}

const (
	mostNames  = 1000
	shownNames = 5
	shownBytes = 128
)

// Add counts a name.
func (n *Names) Add(name string) {
	n.Count++
	if len(n.First) < mostNames {
		n.First = append(n.First, name)
	}
}

func (n *Names) join(more Names) {
	n.Count += more.Count
	n.First = append(n.First, more.First[:min(len(more.First), mostNames-len(n.First))]...)
}

// String quotes a few of the names.
func (n Names) String() string {
	var shown []string
	for _, name := range n.First {
		quoted := fmt.Sprintf("%.*q", shownBytes, name)
		if len(shown) < shownNames && !slices.Contains(shown, quoted) {
			shown = append(shown, quoted)
		}
	}
	if n.Count > shownNames && len(shown) == shownNames {
		shown = append(shown, "...")
	}
	return strings.Join(shown, ", ")
}

// Doubts returns a sentence for each thing that is uncertain, the gravest first.
func (r *Report) Doubts() (all []string) {
	add := func(applies bool, format string, a ...any) {
		if applies {
			all = append(all, fmt.Sprintf(format, a...))
		}
	}
	const anybody = "Anybody who can reach etcd has full access, until you add users and run `etcdctl auth enable`."
	add(r.Users == UsersLost, "AUTHENTICATION WAS ON AND IS OFF, because users or roles are lost. %s", anybody)
	add(r.Users == UsersUnknown, "AUTHENTICATION IS OFF, and no page shows whether it was on. %s", anybody)
	add(r.Users == UsersOutdated, "Users, roles and the switch for authentication may lack their last changes.")
	add(r.NoRecords && !r.UsedSnapshot && len(r.Missing) > 0,
		"THE DATABASE HAS NO KEY LEFT. Every key that was last written before the log begins is missing.")
	add(r.SnapshotUnproven, "Nothing shows that the snapshot is of this cluster, or that the log begins where it "+
		"ends. Changes between the two are missing.")
	add(len(r.Missing) > 0, "Changes may be lost in revision %s. A key that was last written there is outdated "+
		"or missing, and one that was deleted there is back.", r.listMissing())
	add(len(r.Missing) > 0 && r.FromLog > 0, "Keys from the log may have other revisions and versions.")
	add(r.Unaligned, "Nothing shows where the database ends in the log. Its last writes may be missing, and "+
		"their revisions are estimated.")
	add(r.Stale.Count > 0, "%s may not have the last value: %s.", term.Counted(r.Stale.Count, "key", "keys"), r.Stale)
	add(r.Unvouched.Count > 0, "%s may be back from deletion: %s.",
		term.Counted(r.Unvouched.Count, "key", "keys"), r.Unvouched)
	add(r.Undecided.Count > 0, "%s may have had another outcome, for a condition, a lease or a permission: %s.",
		term.Counted(r.Undecided.Count, "request", "requests"), r.Undecided)
	add(r.Orphans.Count > 0, "Kubernetes will delete %s whose owner is missing: %s.",
		term.Counted(r.Orphans.Count, "object", "objects"), r.Orphans)
	add(r.GuessedLeases > 0, "The lifetime of %s is lost, and was set to one hour.",
		term.Counted(r.GuessedLeases, "lease", "leases"))
	return all
}

func (r *Report) listMissing() string {
	var shown []string
	for _, m := range r.Missing[:min(len(r.Missing), shownNames)] {
		shown = append(shown, m.String())
	}
	more := len(r.Missing) - len(shown)
	if more > 0 {
		shown = append(shown, fmt.Sprintf("and %d more ranges", more))
	}
	return strings.Join(shown, ", ")
}

// addMissing adds spans as whole revisions.
func (r *Report) addMissing(all spans) {
	var whole spans
	for _, s := range all {
		last := s.end.revision
		if s.end.sub == 0 {
			last--
		}
		whole.add(revisions(s.first.revision, last))
	}
	for _, s := range whole {
		r.Missing = append(r.Missing, Revisions{s.first.revision, s.end.revision - 1})
	}
}
