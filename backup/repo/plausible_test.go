package repo

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// sieved returns the catalog of objects that the store received in this order, one second apart.
func sieved(begin time.Time, keys []string) *Catalog {
	c := &Catalog{Verified: map[object.SnapshotID]store.Info{}}
	for i, key := range keys {
		c.add(store.Info{Key: key, Size: 1 << 20, Modified: begin.Add(time.Duration(i) * time.Second)})
	}
	object.SortSegments(c.Segments)
	c.sieve()
	return c
}

// TestImplausible checks that names with impossible numbers are only listed as implausible.
func TestImplausible(t *testing.T) {
	line, id := object.Timeline{Cluster: 0xa, Cut: 1}, object.NewSnapshotID(repotest.Day)
	late := object.Timeline{Cluster: 0xa, Cut: math.MaxUint32}
	good := []string{
		object.ManifestKey(line, 50, id), object.DataKey(line, 50, id, false),
		object.SegmentKey(line, 51, 60, id, false),
	}
	for name, absurd := range map[string]string{
		"a segment that ends nowhere":      object.SegmentKey(line, 51, math.MaxInt64, id, false),
		"one that begins there":            object.SegmentKey(line, math.MaxInt64, math.MaxInt64, id, true),
		"one of more revisions than bytes": object.SegmentKey(line, 61, 10_000_000, id, false),
		"a snapshot of no revision":        object.ManifestKey(line, math.MaxInt64, id),
		"one that is merely absurd":        object.ManifestKey(line, 1<<45, id),
		"its data":                         object.DataKey(line, 1<<45, id, true),
		"a timeline that follows none":     object.ManifestKey(late, 51, id),
		"a mark of such a timeline":        coord.RecordedKey(late),
	} {
		c := sieved(repotest.Day, append(good, absurd))
		if c.ImplausibleCount != 1 || c.Implausible[0].Key != absurd || c.Implausible[0].Problem == "" {
			t.Errorf("%s: %+v", name, c.Implausible)
		}
		if e, ok := c.Newest(); !ok || e.Revision != 50 || len(c.Entries) != 1 || len(c.Segments) != 1 ||
			len(c.Recorded) != 0 || c.CutOf(0xa) != 1 {
			t.Errorf("%s: the catalog still has it: %+v", name, c)
		}
		if next := NextTimeline(c, nil, 0xa, 55, 2, true); next != line {
			t.Errorf("%s: the next snapshot begins timeline %s", name, next)
		}
	}
}

// TestPlausible checks that real histories are plausible: busy for months, restored with bumps of 10^9 and
// more, cut, and copied in any order. Later objects must not discredit earlier ones.
func TestPlausible(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 300 {
		at, rev, line := repotest.Day, object.Revision(1+rng.Int64N(1<<40)),
			object.Timeline{Cluster: 0xa, Cut: 1 + uint32(rng.IntN(30))}
		var keys []string
		for range 1 + rng.IntN(40) {
			passed := time.Duration(rng.Int64N(int64(30 * 24 * time.Hour)))
			grown := object.Revision(passed.Seconds() * rng.Float64() * 50_000)
			switch rng.IntN(12) {
			case 0:
				grown += object.Revision(1+rng.Int64N(3)) * 1_000_000_000
			case 1:
				line.Cut++
			}
			at, rev = at.Add(passed), rev+grown
			keys = append(keys, object.ManifestKey(line, rev, object.NewSnapshotID(at)),
				object.SegmentKey(line, rev+1, rev+object.Revision(1+rng.Int64N(1000)),
					object.NewSnapshotID(at), true))
		}
		if rng.IntN(2) == 0 { // a copy
			rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
		}
		if c := sieved(at, keys); c.ImplausibleCount != 0 {
			t.Fatalf("%+v of %s", c.Implausible, strings.Join(keys, "\n"))
		}
		genuine := len(keys)
		for range rng.IntN(20) {
			first := object.Revision(1 + rng.Int64N(math.MaxInt64))
			keys = append(keys, object.ManifestKey(line, first, object.NewSnapshotID(repotest.Day)),
				object.SegmentKey(line, first,
					first+object.Revision(rng.Int64N(int64(math.MaxInt64-first)+1)),
					object.NewSnapshotID(at), false))
		}
		out := map[string]bool{}
		for _, i := range sieved(at, keys).Implausible {
			out[i.Key] = true
		}
		for _, key := range keys[:genuine] {
			if out[key] {
				t.Fatalf("%s is implausible because of later objects", key)
			}
		}
	}
}

// FuzzCeiling checks that the arithmetic never overflows.
func FuzzCeiling(f *testing.F) {
	f.Add(int64(1), int64(0), int64(1))
	f.Add(int64(math.MaxInt64), int64(math.MinInt64), int64(math.MaxInt64))
	f.Fuzz(func(t *testing.T, rev, then, now int64) {
		top := ceiling{object.Revision(rev), time.Unix(0, then)}
		if most := top.allows(time.Unix(0, now)); most > object.RevisionMax || rev >= 0 &&
			most < min(object.Revision(rev), object.RevisionMax) {
			t.Errorf("%d at %d allows %d at %d", rev, then, most, now)
		}
	})
}

// TestTwins checks which of several backups with one ID counts: the one that a trusted host has signed, or
// else the first one. The others are implausible, with both names.
func TestTwins(t *testing.T) {
	m1, evil := repotest.NewHost(t, "m1"), repotest.NewHost(t, "evil")
	pinned, nobody := repotest.NewHost(t, "here").Policy(m1), repotest.NewHost(t, "here").Policy()
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	for name, c := range map[string]struct {
		first, second *trust.Policy
		reader        *trust.Policy
		counts        object.Revision
		why           string
	}{
		"nobody signs":              {nil, nil, nil, 5, "received first"},
		"the second is signed":      {evil.Policy(), m1.Policy(), pinned, 6, "trusted host has signed"},
		"the first is signed":       {m1.Policy(), evil.Policy(), pinned, 5, "trusted host has signed"},
		"by a host nobody pinned":   {evil.Policy(), m1.Policy(), nobody, 5, "received first"},
		"without a signature, late": {m1.Policy(), nil, m1.Policy(), 5, "trusted host has signed"},
	} {
		st := repotest.StoreOf(t)
		m, data := repotest.NewManifest(line, 5, repotest.Day)
		first := putAs(t, openAs(t, st, "main", c.first), m, data)
		twin, data := repotest.NewManifest(line, 6, repotest.Day.Add(time.Hour))
		twin.ID = m.ID
		twin.Object.Key = object.DataKey(line, 6, m.ID, true)
		second := putAs(t, openAs(t, st, "main", c.second), twin, data)

		got := catalog(t, openAs(t, st, "main", c.reader))
		if len(got.Entries) != 1 || got.Entries[0].Revision != c.counts {
			t.Errorf("%s: entries %+v, want only revision %d", name, got.Entries, c.counts)
			continue
		}
		used, other := object.ManifestKey(line, first.Revision, m.ID),
			object.ManifestKey(line, second.Revision, m.ID)
		if c.counts == second.Revision {
			used, other = other, used
		}
		found := got.Implausible
		if len(found) != 1 || found[0].Key != other || !strings.Contains(found[0].Problem, used+", which ") {
			t.Errorf("%s: implausible %+v, want %s because of %s", name, found, other, used)
		} else if !strings.Contains(found[0].Problem, c.why) {
			t.Errorf("%s: %s counts, want the reason %q: %s", name, used, c.why, found[0].Problem)
		}
	}
}
