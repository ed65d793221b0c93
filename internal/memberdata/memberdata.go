// Package memberdata has the rules for a member's data: what state a directory is in, how it stands to the
// store, and whether a restore has replaced it. Masters and pods share them. The package is pure;
// cmd/steward/internal/examiner reads what the rules need.
package memberdata

// A State says what a data directory is good for.
type State string

// The states.
const (
	Empty   State = "empty"
	Sound   State = "sound"   // etcd can start on it, and its database agrees with its log
	Damaged State = "damaged" // etcd must not start on it, but something can be saved
	InUse   State = "in use"  // by etcd, so its files were not read
	// NotChecked proves nothing about the data: the check itself has failed.
	NotChecked State = "not checked"
)

// A Reading is what a check has found in a directory that it could read.
type Reading struct {
	// Damaged reports that etcd cannot start on the directory, or would serve wrong data.
	Damaged bool
	// LogUnreadable reports that the write-ahead log has a record which cannot be decoded. LastIndex and
	// LogHasWrites then say nothing about the records behind it.
	LogUnreadable bool
	LastIndex     uint64
	LogHasWrites  bool
	// DatabaseUsed reports that the database has had a key, or is too large for one that has not.
	DatabaseUsed bool
	// Listed reports that the database lists the member which the log belongs to.
	Listed bool
}

// startEntries is more than the entries with which a cluster of nine begins, before any client has written.
const startEntries = 32

// State returns Empty, Sound or Damaged. An etcd that ends in its first moments leaves files, but has
// acknowledged nothing. Such a directory is empty only if all of it could be read.
func (r Reading) State() State {
	mayHaveKeys := r.LogUnreadable || r.LogHasWrites || r.DatabaseUsed || r.LastIndex >= startEntries
	isMember := r.LastIndex > 0 && r.Listed && !r.Damaged
	switch {
	case !mayHaveKeys && !isMember:
		return Empty
	case r.Damaged:
		return Damaged
	}
	return Sound
}

// bumpUnit is the least that a restore of steward adds to the revision.
const bumpUnit = 1_000_000_000

// Replaces reports whether data at one revision comes from a restore that followed the data at another. The
// old cluster may have gone on writing, so half a bump counts.
func Replaces(revision, old int64) bool { return revision-old >= bumpUnit/2 }

// Content is the result of comparing the keys of a disk and the store at their last common revision.
type Content int

// The results.
const (
	NotCompared Content = iota
	Same
	Forked
)

// A Standing is how a disk relates to the store's newest restore point.
type Standing int

// The standings.
const (
	// Undecided means that one side was not read, or that the two have forked.
	Undecided Standing = iota
	// Behind and NotBehind follow from the revisions alone. A fork can be the longer history.
	Behind
	NotBehind
	// Included and Includes are proven: the store has all writes of the disk, or the other way round.
	Included
	Includes
)

// AgainstStore compares the last revisions of a disk and the store. A side that was not read has revision 0.
func AgainstStore(disk, store int64, content Content) Standing {
	switch {
	case disk == 0, store == 0, content == Forked:
		return Undecided
	case content == Same && disk < store:
		return Included
	case content == Same: // also at the same revision: the change log has no users, roles and alarms
		return Includes
	case disk < store:
		return Behind
	}
	return NotBehind
}
