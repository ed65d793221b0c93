package retention

import (
	"time"

	"etcd-steward/backup/repo/object"
)

// MixedFolds returns the folds whose members do not all count the same in Moments and OverdueMoments.
// Unfolding them can make others mixed. If there are none, both decide as they would about the members.
func MixedFolds(p Policy, items []Item, segs []object.Segment, now time.Time,
	loc *time.Location,
) map[*object.Fold]bool {
	ds := Apply(p, items, now, loc)
	decided := Moments(p, ds, segs, now)
	_, mixed := overdueMoments(p, ds, decided, now, loc)
	for _, d := range decided {
		if d.mixed {
			mixed[d.Segment.Fold] = true
		}
	}
	return mixed
}

// straddles reports whether s is a fold with members up to a time, and others after it.
func straddles(s object.Segment, at time.Time) bool {
	return s.Fold != nil && !s.Fold.FirstID.Time().After(at) && s.ID.Time().After(at)
}

// earliestOf returns a segment that is not later than the first member of a fold, by time and by revision.
// Each rule holds from some time or revision on. So if one rule decides about it and about the last member,
// that rule decides about all.
func earliestOf(s object.Segment) object.Segment {
	if s.Fold != nil {
		s.ID, s.Last, s.Fold = s.Fold.FirstID, s.First, nil
	}
	return s
}
