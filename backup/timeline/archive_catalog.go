package timeline

import (
	"cmp"
	"slices"

	"etcd-steward/backup/repo"
)

// ArchiveOf returns a catalog that has only the files of the archive as its entries.
func ArchiveOf(c *repo.Catalog) *repo.Catalog {
	return &repo.Catalog{Entries: c.Archive, Verified: c.Verified, Latest: c.Latest}
}

// WithArchive returns the catalog with those files among its entries.
func WithArchive(c *repo.Catalog) *repo.Catalog {
	files := c.Archive
	if len(files) == 0 {
		return c
	}
	all := *c
	all.Entries = slices.Concat(c.Entries, files)
	all.Archive = nil
	slices.SortFunc(all.Entries, func(a, b repo.Entry) int { return cmp.Compare(a.ID, b.ID) })
	return &all
}
