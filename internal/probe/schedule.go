package probe

import (
	"cmp"
	"time"
)

const (
	// restRate is how many bytes of a database earn a second between two computed hashes. A member hashes
	// about 1 GB a second, so its writes wait for about a thousandth of the time.
	restRate = 1e6
	// The alert EtcdDataNotCompared reports an hour without a comparison, or ten minutes without a first one.
	// Kubernetes compacts every five minutes, so its first comparison needs no computed hash either.
	restMax      = 45 * time.Minute
	firstRestMax = 7 * time.Minute
)

// HashSchedule chooses how repeated surveys compare the members' data, so that writes are rarely delayed. It
// prefers the hashes that members keep of their compactions. The zero value is ready for use.
type HashSchedule struct {
	// The newest compaction may still be running, and asking for it would then compute a hash.
	newest, previous int64
	// covered is the revision up to which a kept hash says nothing new.
	covered  int64
	since    time.Time // of the last comparison, or of the first survey
	compared bool
	size     int64 // of the largest database
	voters   int   // that answered
}

// Next returns the Hash and Compaction of the next survey; neither is set if nothing can be compared yet.
// factor multiplies the rest between computed hashes, for a caller that leaves most of them to another.
func (s *HashSchedule) Next(now time.Time, factor int) (o Options) {
	if s.voters < 2 {
		return o
	}
	if s.previous > s.covered {
		o.Compaction = s.previous
	}
	limit := firstRestMax
	if s.compared {
		limit = restMax
	}
	rested := now.Sub(s.since).Seconds()
	o.Hash = rested < 0 || rested >= min(float64(factor)*float64(s.size)/restRate, limit.Seconds())
	return o
}

// Observe takes note of a survey. It finds compactions only in one with metrics.
func (s *HashSchedule) Observe(v *View, now time.Time) {
	if v.Hashed || s.since.IsZero() {
		s.since, s.compared = now, v.Hashed
	}
	var size, compacted, highest int64
	var first *Hash
	voters, cluster := map[uint64]bool{}, v.Agreed().ClusterID
	for _, a := range v.Answers {
		if a.Err != nil || a.Learner || a.ClusterID != cluster {
			continue
		}
		voters[a.MemberID], size = true, max(size, a.DBInUse)
		if m := a.Metrics; m != nil && m.Compacted > 0 {
			compacted, highest = min(cmp.Or(compacted, m.Compacted), m.Compacted), max(highest, m.Compacted)
		}
		if first == nil {
			first = a.Hash
		}
		// Equal hashes of an older revision must not refute a difference.
		if h := a.Hash; h != nil && (h.Revision == s.previous || *h != *first) {
			s.covered = max(s.covered, h.Revision)
		}
	}
	s.voters, s.size = len(voters), size
	switch {
	case compacted > s.newest:
		s.previous, s.newest = s.newest, compacted
	case highest > 0 && highest < s.previous: // the cluster was restored
		s.previous, s.newest, s.covered = 0, compacted, 0
	}
}
