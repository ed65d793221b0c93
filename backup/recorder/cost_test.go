package recorder

import (
	"testing"

	"etcd-steward/backup/repo/object"
)

const mb = 1_000_000

func TestCheapest(t *testing.T) {
	behind := func(revisions object.Revision, database int64, change ...func(*backlog)) backlog {
		b := backlog{revisions: revisions, limit: 100000, bytes: int64(revisions) * 1000, database: database}
		for _, f := range change {
			f(&b)
		}
		return b
	}
	noStagger := func(b *backlog) { b.noStagger = true }
	noSnapshot := func(b *backlog) { b.noSnapshot = true }
	staggered := func(n object.Revision) func(*backlog) { return func(b *backlog) { b.staggered = n } }
	extracted := func(n object.Revision) func(*backlog) { return func(b *backlog) { b.extracted = n } }
	large := func(b *backlog) { b.bytes = 1000 * mb }
	for name, c := range map[string]struct {
		backlog
		want method
	}{
		"few":                           {behind(2000, 3*mb), bySingleWatch},
		"some":                          {behind(2500, 3*mb), byStagger},
		"many, large database":          {behind(50000, 2000*mb), byStagger},
		"many, small database":          {behind(50000, 60*mb), bySnapshot},
		"many, no snapshot":             {behind(50000, 60*mb, noSnapshot), byStagger},
		"many, no staggering":           {behind(50000, 500*mb, noStagger), bySnapshot},
		"some, no staggering":           {behind(5000, 2000*mb, noStagger), bySingleWatch},
		"many, neither":                 {behind(50000, 60*mb, noStagger, noSnapshot), bySingleWatch},
		"too large for etcd's memory":   {behind(50000, 8000*mb, large), bySnapshot},
		"beyond the limit":              {behind(100001, 8000*mb), bySnapshot},
		"beyond the limit, no snapshot": {behind(100001, 200*mb, noSnapshot), byNothing},
		"snapshots gain":                {behind(150000, 8000*mb, extracted(400000)), bySnapshot},
		"snapshots do not gain":         {behind(150000, 8000*mb, extracted(200000)), byNothing},
		"staggering gains":              {behind(3000, 2000*mb, staggered(50000)), byStagger},
		"staggering does not gain":      {behind(3000, 2000*mb, staggered(3200)), bySingleWatch},
		"far behind without gaining":    {behind(30000, 2000*mb, staggered(30000)), byStagger},
	} {
		if got := cheapest(c.backlog); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// TestBreakEven: the more is missing, the larger is the database that is worth a snapshot. For each backlog
// there is one size at which the choice changes.
func TestBreakEven(t *testing.T) {
	var before int64
	for revisions := object.Revision(30000); revisions <= 100000; revisions += 10000 {
		var largest int64
		for size := int64(mb); size < 8000*mb; size += mb {
			b := backlog{revisions: revisions, limit: 100000, bytes: int64(revisions) * 500, database: size}
			if cheapest(b) != bySnapshot {
				continue
			}
			if size != largest+mb {
				t.Fatalf("%d revisions: a snapshot of %d bytes, but not of a smaller one", revisions, size)
			}
			largest = size
		}
		if largest <= before || largest > 1000*mb {
			t.Errorf("%d revisions: snapshots up to %d bytes, up to %d for fewer", revisions, largest, before)
		}
		before = largest
	}
}

func TestEstimateBytes(t *testing.T) {
	for _, c := range []struct {
		missing, since        object.Revision
		grown, database, want int64
	}{
		{5000, 10000, 200 * mb, 900 * mb, 100 * mb},
		{5000, 10000, -50 * mb, 900 * mb, 5000 * usualRevision}, // defragmented
		{5000, 0, 0, 900 * mb, 5000 * usualRevision},
		{5000, 10, 200 * mb, 900 * mb, 900 * mb},
		{1 << 60, 1, 1 << 40, 900 * mb, 900 * mb},
	} {
		if got := estimateBytes(c.missing, c.since, c.grown, c.database); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
