package probe

import "time"

const (
	// restRate is how many bytes of a database earn a second between two computed hashes. A member hashes
	// at least 1 GB a second, so its writes wait for at most a thousandth of the time.
	restRate = 1e6
	// restMax keeps comparisons within the hour after which an alert reports their absence.
	restMax = 45 * time.Minute
)

// HashSchedule chooses how repeated surveys compare the members' data, so that writes are rarely delayed. It
// prefers the hashes that members keep of their compactions. The zero value is ready for use.
type HashSchedule struct {
	// The newest compaction may still be running, and asking for it would then compute a hash.
	newest, previous int64
	// covered is the revision up to which a kept hash says nothing new.
	covered int64
	since   time.Time // of the last comparison, or of the first survey
	rest    time.Duration
	voters  int // that answered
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
	rested := now.Sub(s.since)
	o.Hash = rested < 0 || rested >= time.Duration(factor)*s.rest
	return o
}

// Observe takes note of a survey. It finds compactions only in one with metrics.
func (s *HashSchedule) Observe(v *View, now time.Time) {
	if v.Hashed || s.since.IsZero() {
		s.since = now
	}
	var size, compacted int64
	var first *Hash
	voters, cluster := map[uint64]bool{}, v.Agreed().ClusterID
	for _, a := range v.Answers {
		if a.Err != nil || a.Learner || a.ClusterID != cluster {
			continue
		}
		voters[a.MemberID], size = true, max(size, a.DBInUse)
		if m := a.Metrics; m != nil && m.Compacted > 0 && (compacted == 0 || m.Compacted < compacted) {
			compacted = m.Compacted
		}
		if first == nil {
			first = a.Hash
		}
		// Equal hashes of an older revision must not refute a difference.
		if h := a.Hash; h != nil && (h.Revision == s.previous || *h != *first) {
			s.covered = max(s.covered, h.Revision)
		}
	}
	s.voters = len(voters)
	s.rest = time.Duration(min(float64(size)/restRate, restMax.Seconds()) * float64(time.Second))
	switch {
	case compacted > s.newest:
		s.previous, s.newest = s.newest, compacted
	case compacted > 0 && compacted < s.previous: // the cluster was restored
		s.previous, s.newest, s.covered = 0, compacted, 0
	}
}
