package retention

import (
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
)

// TestWindowKeepsUnverified has a backup and a segment every hour for ten hours, and a window of five. Prune
// verifies only backups that the other rules keep, so those that the window needs may never have been.
func TestWindowKeepsUnverified(t *testing.T) {
	for name, c := range map[string]struct {
		verified, want []int // hours of backups
		gap            int   // hour without a segment
		segments       int
	}{
		"none verified before the window": {[]int{9, 10}, []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, 0, 10},
		"after a gap":                     {[]int{4, 9, 10}, []int{4, 7, 8, 9, 10}, 7, 5},
		"not needed":                      {[]int{4, 9, 10}, []int{4, 9, 10}, 0, 6},
	} {
		var h history
		for hour := 1; hour <= 10; hour++ {
			at, rev := now.Add(time.Duration(hour-10)*time.Hour), object.Revision(60*hour)
			h.snapshot(lineA, rev, at)
			h.items[hour-1].Counts = slices.Contains(c.verified, hour)
			if hour != c.gap {
				h.segment(lineA, rev-59, rev, at)
			}
		}
		p := Policy{Last: 2, AnyMoment: 5 * time.Hour}
		ds := Apply(p, h.items, now, nil)
		segments, _ := staying(Moments(p, ds, h.segs, now))
		var got []int
		for _, it := range keptItems(ds) {
			got = append(got, int(it.Revision/60))
		}
		if slices.Sort(got); !slices.Equal(got, c.want) || segments != c.segments {
			t.Errorf("%s: backups %v and %d segments stay, want %v and %d", name, got, segments, c.want,
				c.segments)
		}
	}
}

// TestWindowKeepsLongerHistory has two first backups of one revision, the first taken after a compaction.
func TestWindowKeepsLongerHistory(t *testing.T) {
	var h history
	for i, rev := range []object.Revision{60, 60, 120, 180} {
		h.snapshot(lineA, rev, now.Add(time.Duration(i-5)*time.Hour))
	}
	h.items[1].Compact = 0
	h.segment(lineA, 61, 180, now)
	p := Policy{Last: 2, AnyMoment: 24 * time.Hour}
	ds := Apply(p, h.items, now, nil)
	if Moments(p, ds, h.segs, now); !ds[1].Keep {
		t.Errorf("the only backup with revisions 1 to 54 is removed: %v", ds[1].Why)
	}
}
