package probe

import "cmp"

// HashSchedule chooses how repeated surveys compare the members' data, without delaying writes. It
// prefers the hashes that members keep of their compactions. The zero value is ready for use.
type HashSchedule struct {
	// The newest compaction may still be running, and asking for it would then compute a hash.
	newest, previous int64
	// covered is the revision up to which a kept hash says nothing new.
	covered int64
	voters  int // that answered
	// settled counts each voter's requests for compactions that had ended at the last survey. Two more may
	// have overlapped, which leaves the later one, unkept, without a hash.
	settled map[uint64]uint64
	unkept  int64
}

// Next returns the options of the next survey that compares. None is set if nothing can be compared yet.
func (s *HashSchedule) Next() Options {
	if s.voters < 2 {
		return Options{}
	}
	o := Options{Hash: true, Harmless: true, Unkept: s.unkept}
	if s.previous > s.covered || s.unkept == s.newest && s.previous == s.covered {
		o.Compaction = s.previous
	}
	return o
}

// Observe takes note of a survey. It finds compactions only in one with metrics.
func (s *HashSchedule) Observe(v *View) {
	s.noteOverlaps(v)
	var compacted, highest int64
	var first *Hash
	voters, cluster := map[uint64]bool{}, v.Agreed().ClusterID
	for _, a := range v.Answers {
		if a.Err != nil || a.Learner || a.ClusterID != cluster {
			continue
		}
		voters[a.MemberID] = true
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
	s.voters = len(voters)
	switch {
	case compacted > s.newest:
		s.previous, s.newest = s.newest, compacted
	case highest > 0 && highest < s.previous: // the cluster was restored
		s.previous, s.newest, s.covered = 0, compacted, 0
	}
}

func (s *HashSchedule) noteOverlaps(v *View) {
	s.unkept = cmp.Or(v.Unkept, s.unkept)
	settled := map[uint64]uint64{}
	for _, a := range v.Answers {
		if a.Err != nil || a.Metrics == nil {
			continue
		}
		c := a.Metrics.Compactions
		if before, ok := s.settled[a.MemberID]; ok && c.Requested > before+1 {
			s.unkept = a.Metrics.Compacted
		}
		if settled[a.MemberID] = c.Requested; c.Begun > c.Finished && c.Requested > 0 {
			settled[a.MemberID]--
		}
	}
	s.settled = settled
}
