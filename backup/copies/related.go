package copies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// witnesses is how many shared backups are read to tell whether two repositories are related.
const witnesses = 8

// CheckRelated refuses (fail.Unsafe) a second repository that is neither unclaimed nor a copy of the first. A
// copy has the same identity, or one of the same backups: an identity can be damaged, or lost and written
// again.
func CheckRelated(ctx context.Context, first, second *repo.Repo) error {
	a, _ := first.Identity()
	b, claimed := second.Identity()
	if !claimed { // another daemon may have copied it since
		doc, err := second.Documents().Read(ctx, "repository.json")
		if errors.Is(err, store.NotFound) {
			return nil
		}
		claimed = object.Unseal("repository", 1, doc, &b) == nil
	}
	if claimed && a.ClusterID == b.ClusterID && a.Created.Equal(b.Created) {
		return nil
	}
	shared, err := shareBackup(ctx, first, second)
	if shared || err != nil {
		return err
	}
	return fail.Refused(
		fmt.Errorf("%s is not a copy of %s: they share neither repository.json nor a backup",
			second.Store(), first.Store()),
		"if only repository.json was lost, put it back from the other store; otherwise keep that store, "+
			"which may have the only earlier backups; in steward.yaml, set store under copies to an "+
			"empty location, then: systemctl reload stewardd (docs/backup/copies.md)")
}

func shareBackup(ctx context.Context, first, second *repo.Repo) (bool, error) {
	c, err := OutlineCatalog(ctx, first)
	if err != nil {
		return false, err
	}
	shared, err := copiedBackups(ctx, second, c.Backups())
	if err != nil {
		return false, err
	}
	// A rekey keeps the names of all backups, and the bytes of unencrypted ones.
	for _, r := range []*repo.Repo{first, second} {
		_, err := r.Documents().Stat(ctx, object.CoordinationPrefix+"rekey.json")
		if !errors.Is(err, store.NotFound) {
			shared = slices.DeleteFunc(shared, func(e repo.Entry) bool { return !e.Encrypted })
		}
	}
	for _, e := range shared[max(0, len(shared)-witnesses):] {
		ours, errOurs := repo.ReadManifest(ctx, first, e)
		theirs, errTheirs := repo.ReadManifest(ctx, second, e)
		switch err := cmp.Or(errOurs, errTheirs); {
		case err == nil && ours.Object.SHA256 == theirs.Object.SHA256:
			return true, nil
		case object.ExceptRefusal(err) != nil && !object.Unusable(err):
			return false, err
		}
	}
	return false, nil
}

// copiedBackups returns those of some backups whose data and manifest a second repository lists too.
func copiedBackups(ctx context.Context, second *repo.Repo, backups []repo.Entry) ([]repo.Entry, error) {
	var objects []store.Info
	for _, e := range backups {
		objects = append(objects, e.Data, e.Manifest)
	}
	slices.SortFunc(objects, func(a, b store.Info) int { return cmp.Compare(a.Key, b.Key) })
	found, err := counterparts(ctx, second.Store(), objects)
	return slices.DeleteFunc(slices.Clone(backups), func(e repo.Entry) bool {
		return lookUp(found, e.Data.Key).Key == "" || lookUp(found, e.Manifest.Key).Key == ""
	}), err
}

// lookUp returns the object with a key from a sorted list; a zero one if there is none.
func lookUp(sorted []store.Info, key string) store.Info {
	i, ok := slices.BinarySearchFunc(sorted, key,
		func(info store.Info, key string) int { return cmp.Compare(info.Key, key) })
	if !ok {
		return store.Info{}
	}
	return sorted[i]
}
