package health

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"etcd-steward/internal/probe"
)

// Bounds of what is kept.
const (
	keepFor   = time.Hour
	keepViews = 512 // one in seven seconds, over an hour
	keepEach  = 256 // members, also former ones, and events
)

// History is what later views need of earlier ones. It is bounded and safe for concurrent use. A nil History
// is empty.
type History struct {
	mu       sync.Mutex
	seen     []sighting
	learners map[uint64]learning
	highest  map[uint64]height
	cluster  uint64
	happened []event
}

// sighting is a view.
type sighting struct {
	at      time.Time
	leader  uint64
	members map[uint64]memberSeen
}

type memberSeen struct {
	size      int64
	isFilling bool
	metrics   probe.Metrics
}

// learning is a learner: since when it is known, and when it last made progress.
type learning struct {
	since, moved time.Time
	applied      uint64
}

// height is the last revision of a member.
type height struct {
	cluster  uint64
	revision int64
	at       time.Time
}

// event is something that happened once.
type event struct {
	kind   Kind
	member uint64
	text   string
	at     time.Time
}

// NewHistory returns an empty history.
func NewHistory() *History {
	return &History{learners: map[uint64]learning{}, highest: map[uint64]height{}}
}

// Add adds a view that was judged. If no member answers, only learners' ages change.
func (h *History) Add(v *probe.View) {
	agreed := v.Agreed()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.happened = trim(append(h.happened, h.eventsOf(v, agreed)...), keepEach,
		func(e event) bool { return v.At.Sub(e.at) > eventAge })
	if agreed.ClusterID != 0 {
		h.cluster = agreed.ClusterID
	}
	s := sighting{at: v.At, leader: agreed.Leader, members: map[uint64]memberSeen{}}
	for _, a := range v.Answering() {
		if a.ClusterID != agreed.ClusterID {
			continue
		}
		seen := memberSeen{size: a.DBSize, isFilling: isFilling(a, v.At)}
		if a.Metrics != nil {
			seen.metrics = *a.Metrics
		}
		s.members[a.MemberID] = seen
		// A lower revision is an event now, and counts from now on.
		if known, ok := h.highest[a.MemberID]; (len(h.highest) < keepEach || ok) &&
			(known.cluster != a.ClusterID || a.Revision != known.revision) {
			h.highest[a.MemberID] = height{a.ClusterID, a.Revision, v.At}
		}
	}
	h.updateLearners(v, agreed)
	if len(s.members) > 0 {
		h.seen = append(h.seen, s)
	}
	h.seen = trim(h.seen, keepViews, func(s sighting) bool { return v.At.Sub(s.at) > keepFor })
}

// Settle forgets that the cluster was replaced, and what the former one did, once backups that were read
// later show no break: a restore or a person has explained the new one.
func (h *History) Settle(b *Backup) {
	if b.Err != nil || b.Newest.IsZero() || len(b.Breaks) > 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, e := range slices.Backward(h.happened) {
		if e.kind == ClusterChanged && b.Read.After(e.at) {
			h.happened = slices.Delete(h.happened, 0, i+1)
			return
		}
	}
}

// trim removes old entries, and keeps the newest of the others.
func trim[T any](all []T, limit int, old func(T) bool) []T {
	all = slices.DeleteFunc(all, old)
	return slices.Delete(all, 0, max(0, len(all)-limit))
}

func (h *History) updateLearners(v *probe.View, agreed probe.Agreement) {
	if agreed.Members == nil {
		return
	}
	now := map[uint64]learning{}
	for _, m := range agreed.Members[:min(len(agreed.Members), keepEach)] {
		if !m.Learner {
			continue
		}
		l, known := h.learners[m.ID]
		if !known {
			l.since = v.At
		}
		if a := v.ByID(m.ID); a != nil && (a.Applied > l.applied || l.moved.IsZero()) {
			l.applied, l.moved = a.Applied, v.At
		}
		now[m.ID] = l
	}
	h.learners = now
}

// learner returns since when a learner is known, and when it last made progress.
func (h *History) learner(id uint64) (since, moved time.Time) {
	if h == nil {
		return since, moved
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.learners[id]
	return l.since, l.moved
}

// eventsOf returns the events that a view shows.
func (h *History) eventsOf(v *probe.View, agreed probe.Agreement) (all []event) {
	if h.cluster != 0 && agreed.ClusterID != 0 && h.cluster != agreed.ClusterID {
		all = append(all, event{ClusterChanged, 0, fmt.Sprintf("cluster %016x now, %016x before",
			agreed.ClusterID, h.cluster), v.At})
	}
	for _, a := range v.Answering() {
		if k, ok := h.highest[a.MemberID]; ok && k.cluster == a.ClusterID && a.Revision < k.revision &&
			!k.at.After(v.At) {
			all = append(all, event{WentBack, a.MemberID, fmt.Sprintf("revision %d now, %d at %s", a.Revision,
				k.revision, k.at.UTC().Format(time.RFC3339)), v.At})
		}
	}
	return all
}

// events returns the events of a view, and earlier ones that are not yet old.
func (h *History) events(v *probe.View, agreed probe.Agreement, now time.Time) []event {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	recent := slices.DeleteFunc(slices.Clone(h.happened),
		func(e event) bool { return now.Sub(e.at) > eventAge })
	return append(recent, h.eventsOf(v, agreed)...)
}

// changes returns how often the leader changed since a moment, up to a view, and since when that was watched.
// Members themselves count changes between two views.
func (h *History) changes(v *probe.View, agreed probe.Agreement, from time.Time) (n int, since time.Time) {
	if h == nil {
		return 0, v.At
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	since = v.At
	last := uint64(0)
	first := map[uint64]probe.Metrics{}
	for _, s := range append(slices.Clip(h.seen), sighting{at: v.At, leader: agreed.Leader}) {
		if s.at.Before(from) || s.at.After(v.At) {
			continue
		}
		if s.at.Before(since) {
			since = s.at
		}
		if s.leader != 0 {
			if last != 0 && s.leader != last {
				n++
			}
			last = s.leader
		}
		for id, m := range s.members {
			if _, ok := first[id]; !ok && !m.metrics.Started.IsZero() {
				first[id] = m.metrics
			}
		}
	}
	for _, a := range v.Answering() {
		if before, ok := first[a.MemberID]; ok && a.Metrics != nil &&
			a.Metrics.Started.Equal(before.Started) {
			n = max(n, int(min(max(a.Metrics.LeaderChanges-before.LeaderChanges, 0), 1e6)))
		}
	}
	return n, since
}

// growthLeast is the least time over which growth means something.
const growthLeast = 5 * time.Minute

// growth returns how many bytes per second a member's database grows, over its whole history. A restored file
// has no free page, so it grows until its second compaction has freed some. That time is left out.
func (h *History) growth(id uint64, a *probe.Answer, now time.Time) (perSecond float64, over time.Duration) {
	s, at := h.firstSeen(id, time.Time{}, func(m memberSeen) bool { return !m.isFilling })
	if over = now.Sub(at); at.IsZero() || over < growthLeast || isFilling(a, now) {
		return 0, 0
	}
	return float64(a.DBSize-s.size) / over.Seconds(), over
}

// fillsWithin bounds that time, for a cluster that is rarely compacted.
const fillsWithin = time.Hour

// isFilling knows a restored member by its revision, which no raft log has reached.
func isFilling(a *probe.Answer, now time.Time) bool {
	m := a.Metrics
	return m != nil && a.Index > 0 && a.Revision > int64(a.Index) && now.Sub(m.Started) < fillsWithin &&
		m.Compactions.Requested < 2 && m.Compactions.Finished < 3 // it finishes one more at its start
}

// metrics returns a member's first metrics since a moment.
func (h *History) metrics(id uint64, from time.Time) probe.Metrics {
	s, _ := h.firstSeen(id, from, func(m memberSeen) bool { return !m.metrics.Started.IsZero() })
	return s.metrics
}

// firstSeen returns a member as it was first seen since a moment, and when.
func (h *History) firstSeen(id uint64, from time.Time, ok func(memberSeen) bool) (memberSeen, time.Time) {
	if h == nil {
		return memberSeen{}, time.Time{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.seen {
		if m, there := s.members[id]; there && !s.at.Before(from) && ok(m) {
			return m, s.at
		}
	}
	return memberSeen{}, time.Time{}
}
