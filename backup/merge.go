package backup

import (
	"cmp"
	"maps"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
)

// Listed is the listing of one store, or the reason why there is none.
type Listed struct {
	Name  string `json:"name"`
	Error string `json:"error,omitempty"`
	*Listing
}

// Merged has the backups of all stores. The rest of its Listing is that of the first store that answered.
// Windows are not merged: a restore reads one store.
type Merged struct {
	Listing
	Stores []Listed `json:"stores"`
}

// Merge returns the last backups of several listings, each made with the same limit; 0 means all. A backup is
// described by the first store that has it, so that a good copy does not hide damage.
func Merge(all []Listed, last int) *Merged {
	m := &Merged{Stores: all}
	rows, ids, timelines := map[object.SnapshotID]verify.Backup{}, map[object.SnapshotID]bool{}, 0
	for _, l := range all {
		if l.Listing == nil {
			continue
		}
		if m.Store == "" {
			m.Listing = *l.Listing
		}
		timelines = max(timelines, l.Timelines)
		for _, id := range l.OlderIDs {
			ids[id] = true
		}
		for _, b := range l.Backups {
			row, seen := rows[b.ID]
			if !seen {
				row = b
			}
			if b.Good() {
				row.Stores = append(row.Stores, l.Name)
			}
			rows[b.ID], ids[b.ID] = row, true
		}
	}
	m.Backups = slices.AppendSeq([]verify.Backup{}, maps.Values(rows))
	slices.SortFunc(m.Backups, func(a, b verify.Backup) int { return cmp.Compare(b.ID, a.ID) })
	if last > 0 {
		m.Backups = m.Backups[:min(last, len(m.Backups))]
	}
	m.Older, m.Timelines = len(ids)-len(m.Backups), timelines
	return m
}
