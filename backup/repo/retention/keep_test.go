package retention

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

var (
	keepNow = repotest.Day
	id      = object.NewSnapshotID(keepNow.Add(-day))
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func as(d *object.Documents, p *trust.Policy) *object.Documents {
	return &object.Documents{Store: d.Store, Cluster: d.Cluster, Trust: p}
}

// newStore returns the documents of m1, which has pinned itself and m2.
func newStore(t *testing.T) (_ *object.Documents, m2 repotest.Host) {
	m1, m2 := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2")
	return &object.Documents{Store: repotest.StoreOf(t), Cluster: "main", Trust: m1.Policy(m1, m2)}, m2
}

func put(t *testing.T, d *object.Documents, k Keep) {
	t.Helper()
	if err := PutKeep(t.Context(), d, k); err != nil {
		t.Fatal(err)
	}
}

func endOf(t *testing.T, d *object.Documents) time.Time {
	return must(ListKeeps(t.Context(), d, "")).Ends(d)[id]
}

// TestWritesNeverShortenKeep: after any keeps and overwrites, a backup has the longest keep of a pinned host.
func TestWritesNeverShortenKeep(t *testing.T) {
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		d, m2 := newStore(t)
		writers := []*object.Documents{d, as(d, m2.Policy()), as(d, repotest.NewHost(t, "x").Policy())}
		var want time.Time
		for range 8 {
			k := Keep{ID: id, At: keepNow, Until: keepNow.AddDate(0, 0, 1+random.IntN(400))}
			by := random.IntN(3)
			if put(t, writers[by], k); by < 2 && k.Until.After(want) {
				want = k.Until
			}
			keys := repotest.KeysOf(t, d.Store)
			other := repotest.GetRaw(t, d.Store, keys[random.IntN(len(keys))])
			repotest.PutRaw(t, d.Store, keys[random.IntN(len(keys))], other[:random.IntN(2)*len(other)])
			kept := must(KeepsInForce(t.Context(), d, keepNow))
			if got := endOf(t, d); !got.Equal(want) || len(kept) > 0 != !want.IsZero() ||
				len(kept) > 0 && !kept[0].Until.Equal(want) {
				t.Fatalf("seed %d: kept until %v, listed as %+v, want %v", seed, got, kept, want)
			}
		}
	}
}

// TestKeepNameIsSigned changes each character of a name, and moves the name to another cluster.
func TestKeepNameIsSigned(t *testing.T) {
	d, _ := newStore(t)
	put(t, d, Keep{ID: id, At: keepNow, Until: keepNow.Add(day)})
	key := repotest.KeysOf(t, d.Store)[0]
	if _, ok := parseKeepKey(&object.Documents{Cluster: "other"}, key); ok {
		t.Error("it counts for another cluster")
	}
	for i := range len(key) {
		if k, ok := parseKeepKey(d, key[:i]+string(key[i]^1)+key[i+1:]); ok {
			t.Errorf("with character %d changed: %+v", i, k)
		}
	}
}

func TestWhoseKeepCounts(t *testing.T) {
	m1, m2 := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2")
	pinned := func(revoked time.Time) *trust.Policy {
		p := m1.Policy(m2)
		p.Ring.Revoke(m2.Pin().Key, revoked)
		return p
	}
	roster := func(h repotest.Host) *trust.Policy {
		p := m1.Policy()
		p.RosterKey = repotest.NewHost(t, "code").Pin().Key
		p.Ring.AddRoster(h.Pin())
		return p
	}
	for name, c := range map[string]struct {
		policy *trust.Policy
		at     time.Time
		counts bool
	}{
		"no pins and no roster":           {m1.Policy(), keepNow, true},
		"pinned":                          {m1.Policy(m2), keepNow, true},
		"not pinned":                      {m1.Policy(m1), keepNow, false},
		"on the roster":                   {roster(m2), keepNow, true},
		"not on the roster":               {roster(m1), keepNow, false},
		"revoked before":                  {pinned(keepNow.Add(-time.Hour)), keepNow, false},
		"revoked before it was rewritten": {pinned(keepNow.Add(time.Hour)), keepNow, true},
		"dated before a revoked backup":   {pinned(keepNow.Add(-2 * day)), keepNow.Add(-3 * day), false},
	} {
		d := &object.Documents{Store: repotest.StoreOf(t), Cluster: "main", Trust: c.policy}
		put(t, as(d, m2.Policy()), Keep{ID: id, At: c.at, Until: keepNow.Add(day)})
		if got := !endOf(t, d).IsZero(); got != c.counts || got == (len(d.Ignored()) > 0) {
			t.Errorf("%s: it counts: %t; ignored: %v", name, got, d.Ignored())
		}
	}
}

func TestKeepNote(t *testing.T) {
	d, m2 := newStore(t)
	want := func(text string, lost bool) {
		t.Helper()
		kept := must(KeepsInForce(t.Context(), d, keepNow))
		if len(kept) != 1 || kept[0].Note != text || kept[0].NoteLost != lost {
			t.Errorf("got %+v, want %q, lost: %t", kept, text, lost)
		}
	}
	put(t, d, Keep{ID: id, At: keepNow.Add(-time.Hour), Until: keepNow.Add(90 * day), Note: "before 1.35"})
	key := repotest.KeysOf(t, d.Store)[0]
	original := repotest.GetRaw(t, d.Store, key)
	put(t, d, Keep{ID: id, At: keepNow, Until: keepNow.Add(180 * day)})
	put(t, d, Keep{ID: id, At: keepNow, Until: keepNow, Note: "ended"})
	want("before 1.35", false)
	for _, doc := range [][]byte{
		nil, repotest.Reseal(t, original, "1.35", "1.36"),
		must(object.Seal(keepKind, keepFormat, keepNote{"unsigned"})),
		must(as(d, m2.Policy()).Seal(key, keepKind, keepFormat, keepNote{"of another master"})),
		must(d.Seal(key, keepKind, keepFormat, keepNote{strings.Repeat("x", KeepNoteMax+1)})),
	} {
		repotest.PutRaw(t, d.Store, key, doc)
		want("", true)
	}
	put(t, d, Keep{ID: id, At: keepNow, Until: keepNow.Add(day), Note: "before 1.36"})
	want("before 1.36", false)
}
