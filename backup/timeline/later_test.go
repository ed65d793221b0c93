package timeline

import (
	"errors"
	"fmt"
	"testing"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
)

// TestCatchUp: what makes a second listing necessary, after one with snapshots and a mark on a1.
func TestCatchUp(t *testing.T) {
	foreign := func(n int) func(site) {
		return func(s site) {
			for i := range n {
				repotest.PutRaw(s, s.repo.Store(), fmt.Sprintf("e%d/file", i), []byte("x"))
			}
		}
	}
	for name, c := range map[string]struct {
		before, after func(site)
		again         bool
	}{
		"nothing":                       {},
		"a further segment":             {after: func(s site) { s.record(lineA1, 51, 60, 1) }},
		"a mark that has advanced":      {after: func(s site) { s.mark(lineA1, 60, 1) }},
		"known timelines":               {before: func(s site) { s.backUp(lineA2, 3, 2); s.backUp(lineB1, 7, 1) }},
		"a known log without a backup":  {before: func(s site) { s.record(lineA2, 2, 3, 1) }},
		"a slow clock":                  {before: func(s site) { s.backUp(lineA1, 51, 5); s.backUp(lineA1, 52, 5) }},
		"some foreign directories":      {after: foreign(15)},
		"too many of them":              {after: foreign(16), again: true},
		"a snapshot":                    {after: func(s site) { s.backUp(lineA1, 60, 1) }, again: true},
		"the next timeline":             {after: func(s site) { s.record(lineA2, 2, 3, 1) }, again: true},
		"another cluster":               {after: func(s site) { s.backUp(lineB1, 7, 1) }, again: true},
		"a timeline with only its mark": {after: func(s site) { s.mark(lineB1, 7, 1) }, again: true},
		"the first snapshot of a log": {
			func(s site) { s.record(lineA2, 2, 3, 2) }, func(s site) { s.backUp(lineA2, 3, 1) }, true,
		},
		"a timeline that sorts right after a known one": {
			after: func(s site) { s.backUp(object.Timeline{Cluster: lineA1.Cluster, Cut: 10}, 3, 1) },
			again: true,
		},
		"a timeline after foreign directories": {
			foreign(3), func(s site) { s.backUp(object.Timeline{Cluster: 0xef << 56, Cut: 1}, 3, 1) }, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, nil)
			s.backUp(lineA1, 40, 5)
			s.backUp(lineA1, 50, 4)
			s.mark(lineA1, 50, 4)
			if c.before != nil {
				c.before(s)
			}
			inv := s.take()
			first := inv.Catalog
			if c.after != nil {
				c.after(s)
			}
			got := must(CatchUpCatalog(t.Context(), inv.Repo, first))
			if again := got.Objects > first.Objects; again != c.again || (got != first) != c.again {
				t.Errorf("%d objects after %d, want a new listing: %t", got.Objects, first.Objects, c.again)
			}
			if must(ListedCatalog(t.Context(), inv.Repo, 0)) != first {
				t.Error("the inventory has changed")
			}
		})
	}
}

// TestCatchUpInDoubt: a listing of unknown or great age is repeated, and so is one that cannot be checked.
func TestCatchUpInDoubt(t *testing.T) {
	ctx, s := t.Context(), newSite(t, nil)
	inv := s.take()
	if must(CatchUpCatalog(ctx, s.repo, inv.Catalog)) == inv.Catalog {
		t.Error("a listing without an inventory was used again")
	}
	for _, prefix := range []string{"main/coordination/recorded/", "main/7"} {
		s.store.failures = map[string]error{prefix: store.Denied}
		if must(CatchUpCatalog(ctx, inv.Repo, inv.Catalog)) == inv.Catalog {
			t.Errorf("a listing was used again without permission for %s", prefix)
		}
		s.store.failures[prefix] = errSilent
		if _, err := CatchUpCatalog(ctx, inv.Repo, inv.Catalog); !errors.Is(err, errSilent) {
			t.Errorf("without an answer for %s: %v", prefix, err)
		}
	}
	s.store.failures, inv.taken = nil, inv.taken.Add(-listingGoodFor)
	if must(CatchUpCatalog(ctx, inv.Repo, inv.Catalog)) == inv.Catalog {
		t.Error("an old listing was used again")
	}
}
