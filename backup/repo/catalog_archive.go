package repo

import (
	"slices"

	"etcd-steward/internal/aside"
	"etcd-steward/internal/backup/archived"
)

// archive carries the files of `steward backup create --from-dir`, which package lineage reads.
type archive = aside.Value[[]Entry] //nolint:unused // aside.Of reads it

// separateArchive takes the imported archive out of Entries. Its IDs have the time of the import, so whatever
// looks for the newest backup, for a schedule or an alarm, would take an old file for a fresh snapshot.
func (c *Catalog) separateArchive() {
	isArchived := func(e Entry) bool { return archived.Holds(e.Timeline) }
	if slices.ContainsFunc(c.Entries, isArchived) {
		*aside.Of(c) = c.filter(isArchived)
		c.Entries = slices.DeleteFunc(c.Entries, isArchived)
	}
}
