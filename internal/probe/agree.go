package probe

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Agreement is what most members that have a quorum say, or, if none has one, most that answer.
type Agreement struct {
	ClusterID uint64
	Members   []Member // nil if no member returned a list
	Leader    uint64   // 0: none is agreed on
	Term      uint64   // of raft, in which members follow that leader; 0: unknown
	Quorum    bool     // a member has one
	Dissent   []Dissent
}

// Dissent is what one member says differently from most.
type Dissent struct {
	Member   uint64
	Endpoint string
	About    string // "cluster", "members" or "leader"
	Text     string // "belongs to cluster ..."
}

// Member returns the member with an ID.
func (a Agreement) Member(id uint64) (Member, bool) {
	i := slices.IndexFunc(a.Members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return a.Members[i], true
}

// NameOf returns a member's name, or its ID in hex if it has none.
func (a Agreement) NameOf(id uint64) string {
	m, _ := a.Member(id)
	return cmp.Or(m.Name, fmt.Sprintf("%016x", id))
}

// Role returns whether a member is the leader, a follower or a learner.
func (a Agreement) Role(m Member) string {
	switch {
	case m.Learner:
		return "learner"
	case m.ID == a.Leader:
		return "leader"
	}
	return "follower"
}

// Answering returns one answer of each member that answers: that of its first endpoint. Unless that endpoint
// was given, one with TLS goes before one without: `tls enable` waits for stewardd to leave plaintext.
func (v *View) Answering() (all []*Answer) {
	places := map[[2]uint64]int{}
	for i := range v.Answers {
		a := &v.Answers[i]
		id := [2]uint64{a.ClusterID, a.MemberID}
		switch place, seen := places[id]; {
		case a.Err != nil:
		case !seen:
			places[id] = len(all)
			all = append(all, a)
		case !all[place].Given && !all[place].usesTLS() && a.usesTLS():
			all[place] = a
		}
	}
	return all
}

func (a *Answer) usesTLS() bool { return strings.HasPrefix(a.Endpoint, "https://") }

// ByID returns the answer of a member, or nil if it did not answer. If two clusters have a member with this
// ID, it is the agreed cluster's.
func (v *View) ByID(id uint64) (found *Answer) {
	answering := v.Answering()
	voices, _ := voicesOf(answering)
	cluster := clusterOf(voices)
	for _, a := range answering {
		if a.MemberID == id && (found == nil || a.ClusterID == cluster) {
			found = a
		}
	}
	return found
}

// voicesOf returns the answers that count: those of members that have a quorum, or all if none has.
func voicesOf(answering []*Answer) (voices []*Answer, quorate bool) {
	with := slices.DeleteFunc(slices.Clone(answering), func(a *Answer) bool { return !a.Quorum })
	if len(with) > 0 {
		return with, true
	}
	return answering, false
}

// clusterOf returns the cluster that most voices belong to, also of members that return no list.
func clusterOf(voices []*Answer) uint64 {
	return mostCommon(voices, func(a *Answer) (uint64, bool) { return a.ClusterID, true })
}

// Agreed returns what the members agree on.
func (v *View) Agreed() Agreement {
	answering := v.Answering()
	voices, quorate := voicesOf(answering)
	out := Agreement{Quorum: quorate, ClusterID: clusterOf(voices)}
	ours := func(a *Answer) bool { return a.ClusterID == out.ClusterID }
	list := mostCommon(voices, func(a *Answer) (string, bool) {
		return listKey(a.Members), ours(a) && a.Members != nil
	})
	var newest *Answer // has the newest names and client URLs
	for _, a := range voices {
		if ours(a) && a.Members != nil && listKey(a.Members) == list &&
			(newest == nil || a.Applied > newest.Applied) {
			newest = a
		}
	}
	if newest != nil {
		out.Members = slices.SortedFunc(slices.Values(newest.Members), func(a, b Member) int {
			return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
		})
	}
	out.Leader = mostCommon(voices, func(a *Answer) (uint64, bool) {
		return a.Leader, ours(a) && a.Leader != 0
	})
	for _, a := range answering {
		if ours(a) && a.Leader == out.Leader && a.Leader != 0 {
			out.Term = max(out.Term, a.Term, a.After.Term)
		}
		out.Dissent = append(out.Dissent, a.dissent(out, list)...)
	}
	return out
}

func (a *Answer) dissent(from Agreement, list string) (all []Dissent) {
	add := func(about, format string, args ...any) {
		all = append(all, Dissent{a.MemberID, a.Endpoint, about, fmt.Sprintf(format, args...)})
	}
	if a.ClusterID != from.ClusterID {
		add("cluster", "belongs to cluster %016x, the others to %016x", a.ClusterID, from.ClusterID)
		return all
	}
	if a.Members != nil && listKey(a.Members) != list {
		var names []string
		for _, m := range a.Members {
			names = append(names, cmp.Or(m.Name, fmt.Sprintf("%016x", m.ID)))
		}
		slices.Sort(names)
		add("members", "has another member list: %s", strings.Join(names, ", "))
	}
	switch a.Leader {
	case from.Leader:
	case 0:
		add("leader", "knows no leader")
	default:
		add("leader", "follows %s, the others follow %s", from.NameOf(a.Leader), from.NameOf(from.Leader))
	}
	return all
}

// mostCommon returns the value that most answers have; of equally common ones, that of the answer that has
// applied most.
func mostCommon[T cmp.Ordered](answers []*Answer, value func(a *Answer) (T, bool)) (best T) {
	votes, newest := map[T]int{}, map[T]uint64{}
	for _, a := range answers {
		if v, ok := value(a); ok {
			votes[v]++
			newest[v] = max(newest[v], a.Applied)
		}
	}
	for _, v := range slices.Sorted(maps.Keys(votes)) {
		if votes[v] > votes[best] || votes[v] == votes[best] && newest[v] > newest[best] {
			best = v
		}
	}
	return best
}

// listKey is equal for lists that name the same voters and learners. Names and client URLs do not count:
// members publish them as they start.
func listKey(members []Member) string {
	var lines []string
	for _, m := range members {
		lines = append(lines, fmt.Sprintf("%016x %v %q", m.ID, m.Learner,
			slices.Sorted(slices.Values(m.PeerURLs))))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
