package repo

import (
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

// All small cases: up to two backups of this cluster and one of another, on two cuts, complete or not, at
// three revisions and terms, beside every new snapshot. Each is compared with the rule as it was asked for.
func TestNextTimelineExhaustive(t *testing.T) {
	type state struct {
		cut              uint32 // 0: none
		rev              object.Revision
		data, isManifest bool
	}
	states := []state{{}}
	for cut := uint32(1); cut <= 2; cut++ {
		for rev := object.Revision(1); rev <= 3; rev++ {
			for kind := 1; kind <= 3; kind++ {
				states = append(states, state{cut, rev, kind&1 != 0, kind&2 != 0})
			}
		}
	}
	cases := 0
	for _, a := range states {
		for _, b := range states {
			var entries []Entry
			for i, s := range []state{a, b} {
				if s.cut > 0 {
					entries = append(entries, entry(object.Timeline{Cluster: repotest.ClusterA, Cut: s.cut},
						s.rev, repotest.Day.Add(time.Duration(i)*time.Hour), s.data, s.isManifest))
				}
			}
			c := newCatalog(append(entries, entry(object.Timeline{Cluster: repotest.ClusterB, Cut: 7}, 9,
				repotest.Day, true, true))...)
			for lastTerm := uint64(0); lastTerm <= 3; lastTerm++ { // 0: the manifest could not be read
				for rev := object.Revision(1); rev <= 3; rev++ {
					for term := uint64(1); term <= 3; term++ {
						for _, quorum := range []bool{false, true} {
							cases++
							checkNext(t, c, lastTerm, rev, term, quorum)
						}
					}
				}
			}
		}
	}
	t.Logf("%d cases", cases)
}

func checkNext(t *testing.T, c *Catalog, lastTerm uint64, rev object.Revision, term uint64, quorum bool) {
	t.Helper()
	var last *object.Manifest
	if e, ok := c.NewestOf(repotest.ClusterA); ok && lastTerm > 0 {
		last = &object.Manifest{
			Timeline: e.Timeline, Database: object.Database{Revision: e.Revision},
			Source: object.Source{RaftTerm: lastTerm},
		}
	}
	got := NextTimeline(c, last, repotest.ClusterA, rev, term, quorum)

	// The rule, from the other side: the newest cut with a manifest, and the highest revision on it.
	var cut uint32
	var highest object.Revision
	complete := false
	for _, e := range c.Entries {
		if e.Timeline.Cluster == repotest.ClusterA && e.Manifest.Key != "" &&
			(e.Timeline.Cut > cut || e.Timeline.Cut == cut && e.Revision > highest) {
			cut, highest = e.Timeline.Cut, e.Revision
		}
	}
	for _, e := range c.Entries {
		complete = complete || e.Timeline == object.Timeline{Cluster: repotest.ClusterA, Cut: cut} &&
			e.Complete()
	}
	want := cut
	switch {
	case cut == 0:
		want = 1
	case quorum && rev < highest:
		want++
	case quorum && complete && lastTerm > 0 && term < lastTerm:
		want++
	}
	if (got != object.Timeline{Cluster: repotest.ClusterA, Cut: want}) {
		t.Fatalf("%+v\nlast term %d, new snapshot at revision %d, term %d, quorum %t: %s, want cut %d",
			c.Entries, lastTerm, rev, term, quorum, got, want)
	}
}

// The stories behind the rule.
func TestNextTimelineStories(t *testing.T) {
	a1 := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	described := func(tl object.Timeline, rev object.Revision, term uint64) *object.Manifest {
		return &object.Manifest{
			Timeline: tl, Database: object.Database{Revision: rev},
			Source: object.Source{RaftTerm: term},
		}
	}
	at := func(h int) time.Time { return repotest.Day.Add(time.Duration(h) * time.Hour) }
	full := newCatalog(entry(a1, 1000, at(0), true, true))
	lagging := newCatalog(entry(a1, 1000, at(0), true, true), entry(a1, 900, at(1), true, true))
	for name, c := range map[string]struct {
		got, want object.Timeline
	}{
		"first backup":               {NextTimeline(&Catalog{}, nil, repotest.ClusterA, 5, 2, true), a1},
		"first backup of a survivor": {NextTimeline(&Catalog{}, nil, repotest.ClusterA, 5, 2, false), a1},
		"nothing was written since": {NextTimeline(full, described(a1, 1000, 4), repotest.ClusterA, 1000,
			4, true), a1},
		"a survivor that lags": {NextTimeline(full, described(a1, 1000, 4), repotest.ClusterA, 900,
			4, false), a1},
		"that survivor, forced back": {NextTimeline(lagging, described(a1, 1000, 4), repotest.ClusterA,
			950, 5, true), object.Timeline{Cluster: repotest.ClusterA, Cut: 2}},
		"restored under its old token": {NextTimeline(full, described(a1, 1000, 4), repotest.ClusterA, 800,
			2, true), object.Timeline{Cluster: repotest.ClusterA, Cut: 2}},
		"restored, and far ahead since": {NextTimeline(full, described(a1, 1000, 4), repotest.ClusterA, 5000,
			2, true), object.Timeline{Cluster: repotest.ClusterA, Cut: 2}},
		"a cluster restored under a new token": {
			NextTimeline(full, nil, repotest.ClusterB, 1_000_001_000, 2, true),
			object.Timeline{Cluster: repotest.ClusterB, Cut: 1},
		},
		"a manifest that is about something else": {NextTimeline(full,
			described(object.Timeline{Cluster: repotest.ClusterB, Cut: 1}, 9999, 99), repotest.ClusterA, 1001,
			4, true), a1},
		"an upload of the next cut, not ended": {NextTimeline(newCatalog(entry(a1, 10, at(0), true, true),
			entry(object.Timeline{Cluster: repotest.ClusterA, Cut: 2}, 5, at(1), true, false)), nil,
			repotest.ClusterA, 11, 4, true), a1},
	} {
		if c.got != c.want {
			t.Errorf("%s: %s, want %s", name, c.got, c.want)
		}
	}
}

// TestTimelineOfRecorder: a cut that only a recorder has begun counts, for its own cluster alone.
func TestTimelineOfRecorder(t *testing.T) {
	a := func(cut uint32) object.Timeline { return object.Timeline{Cluster: repotest.ClusterA, Cut: cut} }
	b := object.Timeline{Cluster: repotest.ClusterB, Cut: 9}
	for _, c := range []*Catalog{{}, newCatalog(entry(a(1), 5, repotest.Day, true, true))} {
		for _, cuts := range [][2]uint32{{3, 2}, {2, 3}} {
			c.Recorded = []object.Timeline{a(cuts[0]), a(1), b}
			c.Segments = []object.Segment{{Timeline: a(cuts[1])}, {Timeline: a(1)}, {Timeline: b}}
			if got := NextTimeline(c, nil, repotest.ClusterA, 6, 1, true); got != a(3) {
				t.Errorf("%d backups, a mark and a segment of the cuts %v: %s", len(c.Entries), cuts, got)
			}
		}
	}
}

// TestTimelineByManifest: the name of a backup can have a lower revision than its database.
func TestTimelineByManifest(t *testing.T) {
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	c := newCatalog(entry(line, 5, repotest.Day, true, true))
	last := &object.Manifest{Timeline: line, Database: object.Database{Revision: 7}}
	for rev, want := range map[object.Revision]uint32{6: 2, 7: 1} {
		if got := NextTimeline(c, last, line.Cluster, rev, 1, true); got.Cut != want {
			t.Errorf("revision %d: %s, want cut %d", rev, got, want)
		}
	}
}
