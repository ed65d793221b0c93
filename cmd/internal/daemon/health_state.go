package daemon

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/probe"
)

// healthState holds the results of the surveys of a cluster's members.
type healthState struct {
	around  atomic.Pointer[surroundings]
	history *health.History

	mu      sync.Mutex
	view    *probe.View      // the last; nil before the first
	members []probe.Member   // as last returned by a member
	hashed  *hashing         // the last conclusive comparison; nil before the first
	unknown []health.Finding // data that the last comparison could not compare
	leader  uint64
	former  uint64    // the leader before it
	moved   uint64    // changes of leader between two surveys
	term    uint64    // raft term of that leader
	led     time.Time // last election seen; zero if none

	answered  time.Time // the last survey that a member answered
	clusterID uint64    // the last one that members agreed on
	replaced  time.Time // when another ID was last seen; zero if never

	learners     map[uint64]time.Time // when each was first seen as a learner
	names        map[string]string    // by ID in hex; also of members that were removed since
	certificates []health.Certificate
	tracker
}

// hashing is the result of comparing the members' data.
type hashing struct {
	at    time.Time
	equal bool
	found []health.Finding // differences: they hold until all data are equal
	// stored says that it is a backup's comparison. Each survey finds its difference again, while that lasts.
	stored bool
}

func newHealthState() *healthState {
	return &healthState{
		history: health.NewHistory(), learners: map[uint64]time.Time{}, names: map[string]string{},
	}
}

func (h *healthState) lastView() *probe.View {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.view
}

// recordSurvey stores a survey and its findings.
func (h *healthState) recordSurvey(v *probe.View, found []health.Finding, certificates []health.Certificate) {
	h.mu.Lock()
	defer h.mu.Unlock()
	agreed := v.Agreed()
	if h.leader != 0 && agreed.Leader != 0 && h.leader != agreed.Leader {
		h.moved++
	}
	if len(v.Answering()) > 0 {
		h.answered = v.At
	}
	if term := agreed.Term; term != 0 {
		if h.term != 0 && (h.leader != agreed.Leader || h.term != term) {
			h.led = v.At
		}
		if agreed.Leader != h.leader {
			h.former = h.leader
		}
		h.leader, h.term = agreed.Leader, term
	}
	if agreed.ClusterID != 0 {
		if h.clusterID != 0 && h.clusterID != agreed.ClusterID {
			h.replaced = v.At
		}
		h.clusterID = agreed.ClusterID
	}
	h.trackLearners(agreed, v.At)
	h.view, h.certificates = v, certificates
	if agreed.Members != nil {
		h.members = agreed.Members
	}
	for _, m := range agreed.Members {
		h.names[recovery.ID(m.ID)] = m.Name
	}
	h.updateFindings(h.withHashes(v, found), v.At)
}

// findings returns those of the last survey.
func (h *healthState) findings() (all []health.Finding) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.found {
		all = append(all, f.Finding)
	}
	return all
}

// isNew reports whether a view is the first of another cluster ID.
func (h *healthState) isNew(v *probe.View) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	id := v.Agreed().ClusterID
	return id != 0 && id != h.clusterID
}

// replacedSince reports whether a survey after t was the first to show another cluster ID.
func (h *healthState) replacedSince(t time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.replaced.After(t)
}

// ledSince returns how long ago an election was seen; 0 if none was.
func (h *healthState) ledSince(now time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.led.IsZero() {
		return 0
	}
	return max(now.Sub(h.led), time.Second)
}

func (h *healthState) trackLearners(agreed probe.Agreement, at time.Time) {
	if agreed.Members == nil {
		return
	}
	now := map[uint64]time.Time{}
	for _, m := range agreed.Members {
		if !m.Learner {
			continue
		}
		if now[m.ID] = at; !h.learners[m.ID].IsZero() {
			now[m.ID] = h.learners[m.ID]
		}
	}
	h.learners = now
}

// withHashes adds the findings of earlier comparisons that this survey does not refute.
func (h *healthState) withHashes(v *probe.View, found []health.Finding) []health.Finding {
	switch s, last := v.Snapshots, h.hashed; {
	case s.Differs():
		h.hashed = &hashing{at: s.At, stored: true}
	case s != nil && len(s.Sums) > 1 && (last == nil || last.stored || s.At.After(last.at) && last.equal):
		h.hashed = &hashing{at: s.At, equal: true, stored: true}
	case last != nil && last.stored && len(v.Answering()) > 0: // its members have left
		h.hashed = nil
	}
	if v.Hashed && !v.Snapshots.Differs() {
		c := &hashing{at: v.At, equal: true, found: ofKind(found, health.Divergence)}
		c.equal = len(c.found) == 0
		if v.Kept {
			c.at = v.HashedAt
		}
		h.unknown = ofKind(found, health.HashUnknown)
		some, all := compared(v)
		switch {
		case !c.equal:
			h.hashed = c
		// the member that differed may not have been compared
		case h.hashed != nil && !h.hashed.equal && !all:
		case some:
			h.hashed = c
		}
	}
	found = slices.Concat(found, h.unknown)
	if h.hashed != nil {
		found = append(found, h.hashed.found...)
	}
	return found // with duplicates, which updateFindings drops
}

// compared reports whether the data of at least two members were compared, and whether those of all voters
// were.
func compared(v *probe.View) (some, all bool) {
	most, _ := v.Compared()
	voters := 0
	for _, m := range v.Agreed().Members {
		if !m.Learner && m.Name != "" {
			voters++
		}
	}
	return most > 1, most > 1 && most == voters
}

func ofKind(found []health.Finding, k health.Kind) []health.Finding {
	return slices.DeleteFunc(slices.Clone(found), func(f health.Finding) bool { return f.Kind != k })
}

// takeNews returns the news since the last call.
func (h *healthState) takeNews() []news {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := h.changes
	h.changes = nil
	return out
}
