package rebuild

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// AssumedTTL is the TTL, in seconds, of a lease that is known only by its keys at the restore point: it was
// granted and revoked between two of the recorder's requests. Without a lease its keys would never expire;
// with a short TTL they might expire before anyone has looked.
const AssumedTTL = 3600

// leases decides which leases a restore point has. A watch does not show them. The sources, each better than
// the one before, are the snapshot's own leases, what the recorder saw up to the restore point, and keys that
// are attached to a lease. These prove that it existed: etcd revokes a lease and deletes its keys in one
// revision.
type leases struct {
	snapshot, target revision.Revision

	// TTLs by ID
	known map[int64]int64 // at the target, by what was read so far
	gone  map[int64]int64 // known earlier, then missing from a complete list
	later map[int64]int64 // seen only after the target

	used   map[int64]bool // attached to a key by a record that was applied
	undone *dbfile.KeySet // the keys with changes that a rewind removed; nil without one
}

func newLeases(have []dbfile.Lease, snapshot, target revision.Revision) leases {
	l := leases{
		snapshot: snapshot, target: target, known: map[int64]int64{}, gone: map[int64]int64{},
		later: map[int64]int64{}, used: map[int64]bool{},
	}
	for _, x := range have {
		l.known[x.ID] = x.TTL
	}
	return l
}

// addSeen adds leases that the recorder saw.
func (l *leases) addSeen(seen changelog.Leases) {
	switch {
	case seen.Revision > l.target:
		addTTLs(l.later, seen)
		return
	case l.snapshot <= l.target && seen.Revision < l.snapshot:
		return // the snapshot is newer
	}
	if seen.Complete && (seen.Revision > l.snapshot || l.snapshot > l.target) {
		maps.Copy(l.gone, l.known)
		clear(l.known)
	}
	for _, x := range seen.Leases {
		ttl := x.Granted
		if ttl <= 0 { // it ended before its TTL was asked for
			ttl = l.ttl(x.ID)
		}
		l.known[x.ID] = ttl
	}
}

// addTTLs adds the TTLs of leases that were seen too late to prove that they existed at the target.
func addTTLs(ttls map[int64]int64, seen changelog.Leases) {
	for _, x := range seen.Leases {
		if x.Granted > 0 {
			ttls[x.ID] = x.Granted
		}
	}
}

// ttl returns a lease's TTL, or 0 if it is unknown.
func (l *leases) ttl(id int64) int64 {
	return cmp.Or(max(0, l.known[id]), max(0, l.gone[id]), max(0, l.later[id]))
}

// addUsed adds the leases that keys of the file, which is at the target, prove. If the snapshot has keys that
// are attached to a lease that it does not have, the cluster was like that: they stay so.
func (l *leases) addUsed(ctx context.Context, edit *dbfile.Edit) error {
	need := l.undone != nil
	for id := range l.used {
		_, ok := l.known[id]
		need = need || !ok
	}
	if !need {
		return nil
	}
	inUse, err := edit.LeasesInUse(ctx, min(l.snapshot, l.target), l.undone)
	if err != nil {
		return err
	}
	for id := range inUse {
		if _, ok := l.known[id]; !ok {
			l.known[id] = 0
		}
	}
	return nil
}

// unknown returns the IDs of the leases with an unknown TTL.
func (l *leases) unknown() (ids []int64) {
	for _, id := range slices.Sorted(maps.Keys(l.known)) {
		if l.ttl(id) == 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// restored returns the leases for the file.
func (l *leases) restored() (set []dbfile.Lease) {
	for _, id := range slices.Sorted(maps.Keys(l.known)) {
		set = append(set, dbfile.Lease{ID: id, TTL: cmp.Or(l.ttl(id), AssumedTTL)})
	}
	return set
}
