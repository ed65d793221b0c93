package repo

import (
	"cmp"
	"slices"

	"etcd-steward/internal/backup/archived"
)

// separateArchive takes the imported archive out of Entries. Its IDs have the time of the import, so whatever
// looks for the newest backup, for a schedule or an alarm, would take an old file for a fresh snapshot.
func (c *Catalog) separateArchive() {
	isArchived := func(e Entry) bool { return archived.Holds(e.Timeline) }
	if slices.ContainsFunc(c.Entries, isArchived) {
		c.archive = c.filter(isArchived)
		c.Entries = slices.DeleteFunc(c.Entries, isArchived)
	}
}

// ArchiveOf returns a catalog that has only the files of `steward backup create --from-dir` as its entries.
func ArchiveOf(c *Catalog) *Catalog {
	return &Catalog{Entries: c.archive, Verified: c.Verified, Latest: c.Latest}
}

// WithArchive returns the catalog with those files among its entries.
func WithArchive(c *Catalog) *Catalog {
	if len(c.archive) == 0 {
		return c
	}
	all := *c
	all.Entries = slices.Concat(c.Entries, c.archive)
	all.archive = nil
	slices.SortFunc(all.Entries, func(a, b Entry) int { return cmp.Compare(a.ID, b.ID) })
	return &all
}
