package probe

// A DataState says what a data directory is good for.
type DataState string

// The states.
const (
	DataEmpty   DataState = "empty"
	DataSound   DataState = "sound"   // etcd can start on it, and its database agrees with its log
	DataDamaged DataState = "damaged" // etcd must not start on it, but something can be saved
	DataInUse   DataState = "in use"  // by etcd, so its files were not read
	// DataNotChecked proves nothing about the data: the check itself has failed.
	DataNotChecked DataState = "not checked"
)

// A DataReading is what a check has found in a directory that it could read.
type DataReading struct {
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

// State returns DataEmpty, DataSound or DataDamaged. An etcd that ends in its first moments leaves files, but
// has acknowledged nothing. Such a directory is empty only if all of it could be read.
func (r DataReading) State() DataState {
	mayHaveKeys := r.LogUnreadable || r.LogHasWrites || r.DatabaseUsed || r.LastIndex >= startEntries
	isMember := r.LastIndex > 0 && r.Listed && !r.Damaged
	switch {
	case !mayHaveKeys && !isMember:
		return DataEmpty
	case r.Damaged:
		return DataDamaged
	}
	return DataSound
}

// bumpUnit is the least that a restore of steward adds to the revision.
const bumpUnit = 1_000_000_000

// DataReplaces reports whether data at one revision comes from a restore that followed the data at another.
// The old cluster may have gone on writing, so half a bump counts.
func DataReplaces(revision, old int64) bool { return revision-old >= bumpUnit/2 }

// ContentComparison is the result of comparing the keys of a disk and the store at their last common
// revision.
type ContentComparison int

// The results.
const (
	ContentNotCompared ContentComparison = iota
	ContentSame
	ContentForked
)

// A DiskStanding is how a disk relates to the store's newest restore point.
type DiskStanding int

// The standings.
const (
	// DiskUndecided means that one side was not read, or that the two have forked.
	DiskUndecided DiskStanding = iota
	// DiskBehind and DiskNotBehind follow from the revisions alone. A fork can be the longer history.
	DiskBehind
	DiskNotBehind
	// DiskIncluded and DiskIncludes are proven: the store has all writes of the disk, or the other way round.
	DiskIncluded
	DiskIncludes
)

// DiskAgainstStore compares the last revisions of a disk and the store. A side that was not read has revision
// 0.
func DiskAgainstStore(disk, store int64, content ContentComparison) DiskStanding {
	switch {
	case disk == 0, store == 0, content == ContentForked:
		return DiskUndecided
	case content == ContentSame && disk < store:
		return DiskIncluded
	case content == ContentSame: // also at the same revision: the change log has no users, roles and alarms
		return DiskIncludes
	case disk < store:
		return DiskBehind
	}
	return DiskNotBehind
}
