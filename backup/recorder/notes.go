package recorder

import (
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
)

// notes are the records that the next segment has beside its events.
type notes []changelog.Record

// notesMax bounds the notes that wait while nothing changes.
const notesMax = 400

func (n *notes) add(r changelog.Record) { *n = append(*n, r)[max(0, len(*n)+1-notesMax):] }

// addLeases adds leases that were asked for when `at` was recorded; complete means that there are no others.
func (n *notes) addLeases(found []changelog.Lease, complete bool, at object.Revision, asked time.Time) {
	if i := len(*n) - 1; i >= 0 && !complete && len(found) > 0 {
		last := &(*n)[i].Leases // its time is zero in a record of another kind
		fits := len(last.Leases)+len(found) <= changelog.MaxLeases
		if fits && !last.Complete && asked.Sub(last.Time) < leasesSoon {
			last.Revision, last.Leases = at, append(last.Leases, found...)
			return
		}
	}
	for first := true; first && complete || len(found) > 0; first = false {
		part := found[:min(len(found), changelog.MaxLeases)]
		found = found[len(part):]
		n.add(changelog.Record{Kind: changelog.KindLeases, Leases: changelog.Leases{
			Revision: at, Time: asked, Complete: first && complete, Leases: part,
		}})
	}
}
