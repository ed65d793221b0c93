package timeline

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

func describe(b Backup) string {
	switch {
	case b.Untrusted():
		return fmt.Sprint(b.Entry.Revision, " untrusted")
	case errors.Is(b.Problem, object.ErrDamaged):
		return fmt.Sprint(b.Entry.Revision, " damaged")
	}
	return fmt.Sprint(b.Manifest.Database.Revision)
}

// TestInventoryDefault: which backup is meant after one of revision 50, without pinned keys and with them.
func TestInventoryDefault(t *testing.T) {
	for name, c := range map[string]struct {
		events           func(s site)
		unpinned, pinned string
	}{
		"a later one":       {func(s site) { s.backUp(a1, 60, 1) }, "60", "60"},
		"a fast clock":      {func(s site) { s.backUp(a1, 40, -9) }, "50", "50"},
		"a slow clock":      {func(s site) { s.backUp(a1, 60, 99) }, "60", "60"},
		"a break":           {func(s site) { s.backUp(a2, 3, 1) }, "50", "50"},
		"an accepted break": {func(s site) { s.backUp(a2, 3, 1); s.accept(a2) }, "3", "3"},
		"an old file":       {func(s site) { s.importFile(a2, 3, 1) }, "50", "50"},
		"a restore":         {func(s site) { s.restoreAsB(2); s.backUp(b1, 1000, 1) }, "1000", "1000"},
		"damage":            {func(s site) { s.damage(s.backUp(a1, 60, 1)) }, "60 damaged", "50"},
		"a stranger":        {func(s site) { s.stranger().backUp(a1, 60, 1) }, "60 untrusted", "50"},
		"an old stranger":   {func(s site) { s.stranger().backUp(a1, 40, 20) }, "50", "50"},
		"damage after a break": {
			func(s site) { s.backUp(a2, 3, 2); s.damage(s.backUp(a2, 4, 1)) }, "50", "50",
		},
		"a restored cluster's only manifest is damaged": {
			func(s site) { s.restoreAsB(2); s.damage(s.backUp(b1, 1000, 1)) }, "1000 damaged", "50",
		},
	} {
		t.Run(name, func(t *testing.T) {
			m1 := repotest.NewHost(t, "m1")
			s := newSite(t, m1.Policy())
			s.backUp(a1, 50, 10)
			c.events(s)
			for p, want := range map[*trust.Policy]string{m1.Policy(): c.unpinned, m1.Policy(m1): c.pinned} {
				if got := describe(must(s.as(p).take().Newest(t.Context(), object.Timeline{}))); got != want {
					t.Errorf("pinned %t: got %s, want %s", p.Decided(), got, want)
				}
			}
		})
	}
}

// TestInventoryUntrusted: a refusal names the way to a trusted backup, and a backup that is passed over is
// reported.
func TestInventoryUntrusted(t *testing.T) {
	ctx, m1 := t.Context(), repotest.NewHost(t, "m1")
	s := newSite(t, m1.Policy())
	if _, err := s.take().PerTimeline(ctx); !errors.Is(err, ErrNoBackup) {
		t.Errorf("without backups: %v", err)
	}
	foreign, pinned := s.stranger().backUp(a1, 60, 1), s.as(m1.Policy(m1))
	if _, err := pinned.take().PerTimeline(ctx); !errors.Is(err, trust.ErrUntrusted) {
		t.Errorf("without trusted backups: %v", err)
	}
	own := s.backUp(a1, 50, 2)
	advice := fail.AdviceOf(must(s.take().Default(ctx)).Problem).String()
	if !strings.Contains(advice, string(own.ID)) {
		t.Errorf("the hint %q lacks %s", advice, own.ID)
	}
	if ignored := s.repo.Documents().Ignored(); len(ignored) > 0 {
		t.Errorf("refused and also ignored: %v", ignored)
	}
	must(pinned.take().Default(ctx))
	if ignored := pinned.repo.Documents().Ignored(); len(ignored) != 1 || ignored[0].Key != keyOf(foreign) {
		t.Errorf("ignored %v, want %s", ignored, foreign.ID)
	}
	inv := s.take()
	s.store.failure = errors.New("no answer")
	if _, err := inv.Default(ctx); !errors.Is(err, s.store.failure) {
		t.Errorf("in a failing store: %v", err)
	}
}

// TestOneListing: whoever is given an inventory's repository lists nothing, and reads no manifest again.
func TestOneListing(t *testing.T) {
	ctx, s := t.Context(), newSite(t, nil)
	all := []*object.Manifest{
		s.backUp(a1, 40, 5), s.backUp(a1, 50, 4), s.backUp(b1, 7, 3), s.backUp(a2, 3, 2),
	}
	s.mark(a1, 50, 4)
	clear(s.store.asked)
	first := s.take()
	must(UnattendedRepo(ctx, first.Repo))
	for _, inv := range []*Inventory{
		must(TakeInventory(ctx, first.Repo)),
		must(InventoryOf(ctx, first.Repo, must(ListedCatalog(ctx, first.Repo, 0)))),
	} {
		var got []object.Revision
		for _, m := range must(inv.PerTimeline(ctx)) {
			got = append(got, m.Database.Revision)
		}
		if want := []object.Revision{50, 3, 7}; !slices.Equal(got, want) {
			t.Errorf("the timelines end with %v, want %v", got, want)
		}
		if must(inv.WholeHistory(ctx)) != first.History || !inv.Unattended {
			t.Error("the history is not shared")
		}
		if got := describe(must(inv.Newest(ctx, b1))); got != "7" {
			t.Errorf("the newest of %s is %s", b1, got)
		}
	}
	for _, key := range []string{"", keyOf(all[0]), keyOf(all[1]), keyOf(all[2]), keyOf(all[3])} {
		if n := s.store.asked["main/"+key]; n != 1 {
			t.Errorf("%d requests for %q, want 1", n, key)
		}
	}
	s.mark(a1, 55, 1)
	if mark, _, _ := first.Repo.Marks().Recorded(ctx, a1); mark.Highest != 55 {
		t.Errorf("a mark was not read again: %+v", mark)
	}
	part := must(first.Repo.Store().Get(ctx, keyOf(all[0]), 0, 1))
	defer part.Close()
	if got := must(io.ReadAll(part)); string(got) != "{" {
		t.Errorf("the first byte is %q", got)
	}
}

// TestListed: segments that a summary has supplied are listed when they are needed, once.
func TestListed(t *testing.T) {
	ctx, s := t.Context(), newSite(t, nil)
	s.litter(600)
	s.backUp(a1, 590, 1)
	must(0, repo.RenewSummary(ctx, s.repo, must(ListedCatalog(ctx, s.repo, 0))))
	inv := s.take()
	skipped := inv.Catalog.Summarized(a1)
	if skipped == 0 || must(ListedCatalog(ctx, inv.Repo, skipped+1)) != inv.Catalog {
		t.Fatalf("listed again above revision %d", skipped)
	}
	if got := must(ListedCatalog(ctx, inv.Repo, skipped)).Summarized(a1); got >= skipped {
		t.Errorf("revision %d is still from the summary", got)
	}
	whole := must(ListedCatalog(ctx, inv.Repo, 0))
	if whole.Summarized(a1) > 0 || whole != must(ListedCatalog(ctx, inv.Repo, 0)) {
		t.Error("the whole log is not listed once")
	}
}

// TestThinOut: only segments that nobody could use are left out.
func TestThinOut(t *testing.T) {
	m1 := repotest.NewHost(t, "m1")
	s, overriding := newSite(t, m1.Policy()), m1.Policy(m1)
	overriding.AllowUnsigned = "a test"
	s.backUp(a1, 1, 3)
	s.litter(forgedKept + 7)
	s.record(a1, 200, 200, 1)
	for p, want := range map[*trust.Policy]int{m1.Policy(): 0, overriding: 0, m1.Policy(m1): 7} {
		inv := s.as(p).take()
		left := repo.CountSegments(inv.Catalog.Segments...)
		if inv.Omitted != want || left != forgedKept+8-want {
			t.Errorf("%d omitted and %d left, want %d omitted", inv.Omitted, left, want)
		}
	}
}

func TestInventoryDescribes(t *testing.T) {
	m1 := repotest.NewHost(t, "m1")
	s := newSite(t, m1.Policy())
	inv := s.take()
	got := []bool{
		inv.Describes(s.as(m1.Policy()).repo, inv.taken.Add(listingGoodFor-1)),
		inv.Describes(s.repo, inv.taken.Add(listingGoodFor)),
		inv.Describes(newSite(t, m1.Policy()).repo, inv.taken),
		inv.Describes(s.as(m1.Policy(repotest.NewHost(t, "m2"))).repo, inv.taken),
	}
	if want := []bool{true, false, false, false}; !slices.Equal(got, want) {
		t.Errorf("the same, later, elsewhere, with another key: got %v, want %v", got, want)
	}
}

func TestShowsFreshness(t *testing.T) {
	s := newSite(t, nil)
	expect := func(what string, m *object.Manifest, want bool) {
		h := must(must(InventoryOfBackups(t.Context(), s.repo)).WholeHistory(t.Context()))
		if got := ShowsFreshness(h, m); got != want {
			t.Errorf("%s: got %t", what, got)
		}
	}
	file := s.importFile(a1, 3, 9)
	expect("a file alone", file, true)
	expect("a cluster's own", s.backUp(a2, 50, 5), true)
	other := s.backUp(b1, 2, 1)
	expect("after a break", other, true)
	expect("an older file", file, false)
	s.accept(a2)
	expect("dismissed", other, false)
}

// TestInventoryEnd: trusted segments extend a timeline, and a mark dates its end only if it is about that
// revision.
func TestInventoryEnd(t *testing.T) {
	m1 := repotest.NewHost(t, "m1")
	s := newSite(t, m1.Policy(m1))
	expect := func(rev object.Revision, at time.Time) {
		t.Helper()
		inv := s.take()
		end := must(inv.End(t.Context(), must(inv.Default(t.Context()))))
		if end.Revision != rev || !end.Time.Equal(at) || end.KeysAt != 50 {
			t.Errorf("got %v, want revision %d at %v", end, rev, at)
		}
	}
	s.backUp(a1, 50, 9)
	s.record(a1, 40, 45, 10)
	expect(50, hoursAgo(9))
	s.record(a1, 51, 55, 8)
	s.record(a2, 1, 70, 7)
	s.stranger().record(a1, 56, 60, 7)
	expect(55, hoursAgo(8))
	s.mark(a1, 55, 6)
	expect(55, hoursAgo(6))
	s.mark(a1, 58, 5)
	expect(55, hoursAgo(8))
}

// TestInventoryCompare: what a copy with a backup of revision 50 says about a first store.
func TestInventoryCompare(t *testing.T) {
	shared, data := repotest.NewManifest(a1, 50, hoursAgo(10))
	membersNamed := func(name string) []object.ClusterMember {
		return []object.ClusterMember{{Name: name, PeerURLs: []string{"http://" + name + ":2380"}}}
	}
	backUpOf := func(s site, member string, rev object.Revision, hours int) {
		m, data := repotest.NewManifest(a1, rev, hoursAgo(hours))
		m.Source.Members = membersNamed(member)
		s.put(m, data)
	}
	for name, c := range map[string]struct {
		events        func(first, copied site)
		broken, doubt bool
	}{
		"the same":             {func(f, _ site) { f.put(shared, data) }, false, false},
		"pruned since":         {func(f, _ site) { f.backUp(a1, 40, 20); f.backUp(a1, 60, 1) }, false, false},
		"idle since":           {func(f, _ site) { f.backUp(a1, 50, 1) }, false, false},
		"its own break":        {func(f, _ site) { f.put(shared, data); f.backUp(a2, 1, 1) }, false, false},
		"its log is lost":      {func(f, c site) { f.put(shared, data); c.record(a1, 51, 52, 9) }, false, true},
		"its log replaces it":  {func(f, _ site) { f.backUp(a1, 40, 20); f.record(a1, 41, 50, 11) }, false, false},
		"rolled back":          {func(f, _ site) { f.backUp(a1, 40, 20) }, true, true},
		"an empty etcd":        {func(f, _ site) { f.backUp(a1, 1, 1) }, true, true},
		"which has grown":      {func(f, _ site) { f.backUp(a1, 1, 2); f.backUp(a1, 90, 1) }, true, false},
		"another cluster":      {func(f, _ site) { f.backUp(b1, 90, 1) }, true, false},
		"restored here":        {func(f, _ site) { f.restoreAsB(2); f.backUp(b1, 1000, 1) }, false, false},
		"restored from a copy": {func(f, c site) { c.restoreAsB(2); f.backUp(b1, 1000, 1) }, false, false},
		"accepted":             {func(f, _ site) { f.backUp(a1, 5, 2); f.backUp(a2, 1, 1); f.accept(a2) }, false, false},
		"damaged":              {func(f, _ site) { f.damage(f.backUp(a1, 1, 1)) }, false, false},
		"a timeline is lost": {
			func(f, c site) { f.put(shared, data); c.restoreAsB(2); c.backUp(b1, 1000, 1) }, true, false,
		},
		"only the store was lost": {
			func(f, _ site) { must(0, f.repo.Admit(f.Context(), a1.Cluster, began)); f.backUp(a1, 60, 1) },
			false, true,
		},
		"copied back into a new repository": {
			func(f, _ site) { must(0, f.repo.Admit(f.Context(), a1.Cluster, began)); f.put(shared, data) },
			false, false,
		},
		"the same members": {func(f, c site) { backUpOf(c, "m1", 55, 9); backUpOf(f, "m1", 90, 1) }, false, false},
		"other members":    {func(f, c site) { backUpOf(c, "m1", 55, 9); backUpOf(f, "m2", 90, 1) }, true, false},
		"a new ID for the same members": {func(f, c site) {
			backUpOf(c, "m1", 55, 9)
			m, data := repotest.NewManifest(b1, 90, hoursAgo(1))
			m.Source.Members = membersNamed("m1")
			f.put(m, data)
		}, true, false},
		"other keys": {func(f, _ site) {
			m, data := repotest.NewManifest(a1, 50, began)
			m.Database.Keys++
			f.put(m, data)
		}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			first, copied := newSite(t, nil), newSite(t, nil)
			copied.put(shared, data)
			c.events(first, copied)
			got := must(first.take().Compare(t.Context(), copied.take()))
			if (got.Cause != "") != c.broken || (got.Doubt != "") != c.doubt {
				t.Errorf("cause %q and doubt %q, want %t and %t", got.Cause, got.Doubt, c.broken, c.doubt)
			}
		})
	}
}

// TestListedAgain: a wider listing omits forged segments as the first one does, and needs no summary.
func TestListedAgain(t *testing.T) {
	ctx, m1 := t.Context(), repotest.NewHost(t, "m1")
	s := newSite(t, m1.Policy(m1))
	s.litter(500)
	s.backUp(a1, 590, 1)
	inv := s.take()
	if again := must(InventoryOf(ctx, inv.Repo, inv.Catalog)); again.Omitted != 400 {
		t.Errorf("%d segments omitted, want 400", again.Omitted)
	}
	// Only a listing with a summary is widened. A reader without a policy takes that of unsigned segments.
	plain := s.as(nil)
	must(0, repo.RenewSummary(ctx, plain.repo, must(ListedCatalog(ctx, plain.repo, 0))))
	inv.widest = plain.take().Catalog
	clear(s.store.asked)
	s.store.failures = map[string]error{"main/": errSilent}
	_, err := ListedCatalog(ctx, inv.Repo, 0)
	if !errors.Is(err, errSilent) {
		t.Errorf("in a failing store: %v", err)
	}
	s.store.failures = nil
	left := repo.CountSegments(must(ListedCatalog(ctx, inv.Repo, 0)).Segments...)
	if asked := s.store.asked["main/"+repo.SummaryKey]; left != 100 || asked != 0 {
		t.Errorf("%d segments after %d requests for the summary, want 100 after none", left, asked)
	}
}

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
		"a further segment":             {after: func(s site) { s.record(a1, 51, 60, 1) }},
		"a mark that has advanced":      {after: func(s site) { s.mark(a1, 60, 1) }},
		"known timelines":               {before: func(s site) { s.backUp(a2, 3, 2); s.backUp(b1, 7, 1) }},
		"a known log without a backup":  {before: func(s site) { s.record(a2, 2, 3, 1) }},
		"a slow clock":                  {before: func(s site) { s.backUp(a1, 51, 5); s.backUp(a1, 52, 5) }},
		"some foreign directories":      {after: foreign(15)},
		"too many of them":              {after: foreign(16), again: true},
		"a snapshot":                    {after: func(s site) { s.backUp(a1, 60, 1) }, again: true},
		"the next timeline":             {after: func(s site) { s.record(a2, 2, 3, 1) }, again: true},
		"another cluster":               {after: func(s site) { s.backUp(b1, 7, 1) }, again: true},
		"a timeline with only its mark": {after: func(s site) { s.mark(b1, 7, 1) }, again: true},
		"the first snapshot of a log": {
			func(s site) { s.record(a2, 2, 3, 2) }, func(s site) { s.backUp(a2, 3, 1) }, true,
		},
		"a timeline that sorts right after a known one": {
			after: func(s site) { s.backUp(object.Timeline{Cluster: a1.Cluster, Cut: 10}, 3, 1) },
			again: true,
		},
		"a timeline after foreign directories": {
			foreign(3), func(s site) { s.backUp(object.Timeline{Cluster: 0xef << 56, Cut: 1}, 3, 1) }, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, nil)
			s.backUp(a1, 40, 5)
			s.backUp(a1, 50, 4)
			s.mark(a1, 50, 4)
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
