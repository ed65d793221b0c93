package timeline

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

const (
	// firstDigits are those with which the name of a timeline can begin.
	firstDigits = "0123456789abcdef"
	// hopsMax bounds the requests for one digit. Any writer can create more directories, and then a listing
	// is faster.
	hopsMax = 16
)

// errOutdated means that a catalog may lack a timeline, a snapshot or a recorder's mark.
var errOutdated = errors.New("the listing is out of date")

// CatchUpCatalog returns the catalog c of r's inventory, or a new one if c is old or the store has a further
// timeline, snapshot or recorder's mark. The inventory stays unchanged, and so does the point chosen from it.
//
// A recorder adds segments all the time, so those of a known timeline cause no listing. Its mark has their
// revisions.
func CatchUpCatalog(ctx context.Context, r *repo.Repo, c *repo.Catalog) (*repo.Catalog, error) {
	err := checkCurrent(ctx, r, c)
	if errors.Is(err, errOutdated) || errors.Is(err, store.Denied) {
		return listCatalog(ctx, r, object.RevisionMax)
	}
	return c, err
}

func checkCurrent(ctx context.Context, r *repo.Repo, c *repo.Catalog) error {
	inv := carriedBy(r)
	if inv == nil || time.Since(inv.taken) >= listingGoodFor {
		return errOutdated
	}
	ends := timelineEnds(c)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return checkMarks(ctx, r, c) })
	for _, digit := range firstDigits {
		g.Go(func() error { return checkTimelines(ctx, r.Store(), string(digit), ends) })
	}
	return g.Wait()
}

func checkMarks(ctx context.Context, r *repo.Repo, c *repo.Catalog) error {
	all, err := object.ListNamed(ctx, r.Documents(), coord.RecordedPrefix, coord.ParseRecordedKey)
	for _, mark := range all {
		if !slices.Contains(c.Recorded, mark.ID) {
			return errOutdated
		}
	}
	return err
}

// timelineEnds returns for each timeline the key after which a later snapshot sorts. Segments sort before it.
func timelineEnds(c *repo.Catalog) map[object.Timeline]string {
	ends, all := map[object.Timeline]string{}, InCatalog(c)
	for _, s := range c.Segments {
		all = append(all, s.Timeline)
	}
	for _, t := range slices.Compact(all) {
		ends[t] = t.String() + "/snapshots/"
	}
	for _, e := range WithArchive(c).Entries {
		ends[e.Timeline] = max(ends[e.Timeline], e.Data.Key, e.Manifest.Key)
	}
	return ends
}

// checkTimelines reads one key of each directory with a prefix, and skips the known rest of that directory.
func checkTimelines(ctx context.Context, st store.Store, prefix string, ends map[object.Timeline]string,
) error {
	after := ""
	for range hopsMax {
		key, err := firstKey(ctx, st, prefix, after)
		if key == "" {
			return err
		}
		dir, _, _ := strings.Cut(key, "/")
		t, err := object.ParseTimeline(dir)
		switch {
		case err != nil:
			after = dir + "0" // '0' follows '/'
		case key > ends[t]:
			return errOutdated
		default:
			after = ends[t]
		}
	}
	return errOutdated
}

// firstKey returns "" if there is none.
func firstKey(ctx context.Context, st store.Store, prefix, after string) (string, error) {
	for info, err := range st.List(store.ExpectListed(ctx, 1), prefix, after) {
		return info.Key, err
	}
	return "", nil
}
