package repo

import (
	"slices"

	"etcd-steward/backup/repo/object"
)

// separateArchive takes the imported archive out of Entries. Its IDs have the time of the import, so whatever
// looks for the newest backup, for a schedule or an alarm, would take an old file for a fresh snapshot.
func (c *Catalog) separateArchive() {
	isArchived := func(e Entry) bool { return object.IsArchive(e.Timeline) }
	if slices.ContainsFunc(c.Entries, isArchived) {
		c.Archive = c.filter(isArchived)
		c.Entries = slices.DeleteFunc(c.Entries, isArchived)
	}
}
