package repo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// twinsRead bounds how many manifests with one ID are read to find a signed one.
const twinsRead = 100

// dropTwins leaves one entry for each ID. IDs are random, so a second entry with the same one is an attempt
// to hide the first. The entry that a trusted host has signed counts, then a complete one, then the one that
// was stored first. The others become Implausible.
func (r *Repo) dropTwins(ctx context.Context, c *Catalog) error {
	var twins [][]Entry
	for from := 0; from < len(c.Entries); { // in the order of their IDs
		to := from + 1
		for to < len(c.Entries) && c.Entries[to].ID == c.Entries[from].ID {
			to++
		}
		if to > from+1 {
			twins = append(twins, slices.Clone(c.Entries[from:to]))
		}
		from = to
	}
	if len(twins) == 0 {
		return nil
	}
	signed := make([]bool, len(twins))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i := range twins {
		g.Go(func() (err error) {
			signed[i], err = r.rankTwins(gctx, twins[i])
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("compare backups that have the same ID: %w", err)
	}
	out := map[string]bool{}
	for i, same := range twins {
		why := "which the store received first"
		if signed[i] {
			why = "which a trusted host has signed"
		}
		for _, e := range same[1:] {
			out[e.key()] = true
			c.implausible(e.key(), fmt.Sprintf("same ID as %s, %s", same[0].key(), why))
		}
	}
	c.Entries = slices.DeleteFunc(c.Entries, func(e Entry) bool { return out[e.key()] })
	return nil
}

// rankTwins sorts entries with the same ID so that the one that counts is first, and reports whether a
// trusted host has signed it.
func (r *Repo) rankTwins(ctx context.Context, same []Entry) (signed bool, err error) {
	slices.SortFunc(same, func(a, b Entry) int {
		switch {
		case a.Complete() && !b.Complete():
			return -1
		case b.Complete() && !a.Complete():
			return 1
		}
		return cmp.Or(a.received().Compare(b.received()), cmp.Compare(a.key(), b.key()))
	})
	if r.docs.Trust == nil {
		return false, nil
	}
	for i, e := range same[:min(len(same), twinsRead)] {
		if e.Manifest.Key == "" {
			continue
		}
		m, err := ReadManifest(ctx, r, e)
		switch {
		case err == nil && m.Signed.State == trust.Trusted, object.IsRefusal(err):
			same[0], same[i] = same[i], same[0]
			return true, nil
		case err != nil && !object.Unusable(err):
			return false, err
		}
	}
	return false, nil
}

// received returns when the store received the first object of the entry.
func (e Entry) received() time.Time {
	if e.Manifest.Key == "" || e.Data.Key != "" && e.Data.Modified.Before(e.Manifest.Modified) {
		return e.Data.Modified
	}
	return e.Manifest.Modified
}
