package repo

import (
	"context"
	"iter"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// ComparedCatalogs returns the BackupCatalog of a repository and that of its copy, from one listing each. In
// the former, Copied is set in the segments that the copy has with the same size.
func ComparedCatalogs(ctx context.Context, first, second *Repo) (have, there *Catalog, err error) {
	have, there, err = listTogether(ctx, first, second, foldUnjudged)
	if err == nil && (have.foldsInDoubt || there.foldsInDoubt) {
		return listTogether(ctx, first, second, keepSingle)
	}
	return have, there, err
}

// CatalogOf returns the catalog of those objects of a repository that the caller has listed, in the order of
// their keys.
func CatalogOf(ctx context.Context, r *Repo, listed []store.Info) (*Catalog, error) {
	l := newCatalogBuilder(ctx, r, keepSingle)
	for _, info := range listed {
		if err := r.loadAdoptions(ctx, info.Key); err != nil {
			return nil, err
		}
		l.addObject(info, false)
	}
	return l.finishCatalog(ctx)
}

// listTogether merges two listings, which are both in the order of their keys.
func listTogether(ctx context.Context, first, second *Repo,
	process func([]object.Segment) []object.Segment,
) (have, there *Catalog, err error) {
	ours, theirs := newCatalogBuilder(ctx, first, process), newCatalogBuilder(ctx, second, process)
	next, stop := iter.Pull2(theirs.objects(ctx))
	defer stop()
	var twin store.Info
	more := true
	skipTo := func(key string) (err error) { // "" is the end
		for more && err == nil && (key == "" || twin.Key < key) {
			if twin, err, more = next(); more && err == nil {
				theirs.addObject(twin, false)
			}
		}
		return err
	}
	for info, err := range ours.objects(ctx) {
		if err == nil {
			err = skipTo(info.Key)
		}
		if err != nil {
			return nil, nil, err
		}
		ours.addObject(info, twin.Key == info.Key && twin.Size == info.Size)
	}
	if err := skipTo(""); err != nil {
		return nil, nil, err
	}
	if have, err = ours.finishCatalog(ctx); err != nil {
		return nil, nil, err
	}
	there, err = theirs.finishCatalog(ctx)
	return have, there, err
}
