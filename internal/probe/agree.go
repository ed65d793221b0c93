package probe

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/votes"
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

// OneCluster returns the answers of the agreed cluster, one per member. It is an error if no member answers,
// or if the endpoints belong to different clusters.
//
// With a quorum, another cluster may answer at the address of a member: that machine still has old data, as
// after a restore that left it out, and its member counts as dead. The others that such a machine names do
// not count either, unless they have a quorum.
func (v *View) OneCluster() (ours []*Answer, err error) {
	answering, agreed := v.Answering(), v.Agreed()
	if len(answering) == 0 {
		return nil, v.explainSilence()
	}
	by := map[uint64][]string{}
	ambiguous := !agreed.Quorum
	for _, a := range answering {
		by[a.ClusterID] = append(by[a.ClusterID], a.Endpoint)
		switch {
		case a.ClusterID == agreed.ClusterID:
			ours = append(ours, a)
		case slices.ContainsFunc(agreed.Members, func(m Member) bool { return m.IsAt(a) }):
		case a.Given, a.Quorum:
			ambiguous = true
		}
	}
	var clusters []string
	for id, endpoints := range by {
		ambiguous = ambiguous || id != agreed.ClusterID && len(endpoints) >= len(ours)
		clusters = append(clusters, fmt.Sprintf("%016x (%s)", id, strings.Join(endpoints, ", ")))
	}
	if len(by) == 1 || !ambiguous {
		return ours, nil
	}
	slices.Sort(clusters)
	return nil, fail.Refused(
		fmt.Errorf("the endpoints belong to different clusters: %s", strings.Join(clusters, " and ")),
		v.Separate(hint.F("{steward health --endpoints %s}", strings.Join(by[agreed.ClusterID], ","))))
}

// Separate returns the advice for a view of several clusters. A command that asks only the agreed one is no
// help if its members lead to the other.
func (v *View) Separate(askAgreed hint.Text) hint.Text {
	agreed, answering := v.Agreed(), v.Answering()
	for _, a := range answering {
		isOlder := func(b *Answer) bool { return b.ClusterID == agreed.ClusterID && a.RestoredAfter(b) }
		if slices.ContainsFunc(answering, isOlder) {
			return hint.F("%s has a cluster that was restored: {steward health}", a.Endpoint)
		}
	}
	for _, m := range agreed.Members {
		if slices.ContainsFunc(v.Answers, func(a Answer) bool {
			return a.Err == nil && a.ClusterID != agreed.ClusterID && m.IsAt(&a)
		}) {
			return hint.F("the machine of %s runs etcd with the data of another cluster; if those are not needed, stop etcd there; then: %s",
				agreed.NameOf(m.ID), askAgreed)
		}
	}
	return hint.F("ask one cluster at a time: %s", askAgreed)
}

// explainSilence returns the error for a cluster of which no member answers.
func (v *View) explainSilence() error {
	advice := hint.F("check --endpoints and the certificates: {steward member list}")
	for _, a := range slices.Backward(v.Answers) {
		advice = fail.AdviceOf(a.Err).Or(advice)
	}
	return fail.New(fail.Failed, errors.New("no member answers: "+v.Silence()), advice)
}

// Silence returns why endpoints do not answer, for the first four.
func (v *View) Silence() string {
	var all []string
	for _, a := range v.Answers {
		if a.Err != nil {
			all = append(all, fmt.Sprintf("%s: %v", a.Endpoint, a.Err))
		}
	}
	if n := len(all); n > 4 {
		all = append(all[:4], fmt.Sprintf("and %d more", n-4))
	}
	return strings.Join(all, "; ")
}

// State counts the agreed cluster's voters. Without a leader, every voter that answers counts as up: none
// could follow one.
func (v *View) State() votes.Count {
	agreed, s := v.Agreed(), v.Votes()
	if agreed.Leader != 0 {
		return s
	}
	s.Up = 0
	for _, m := range agreed.Members {
		if a := v.ByID(m.ID); !m.Learner && a != nil && a.ClusterID == agreed.ClusterID {
			s.Up++
		}
	}
	return s
}

// Votes counts the agreed cluster's members. See [View.IsUp].
func (v *View) Votes() votes.Count {
	agreed, c := v.Agreed(), votes.None()
	for _, m := range agreed.Members {
		c.Add(m.Learner, v.IsUp(agreed, m.ID), m.Name != "")
	}
	return c
}

// IsUp reports whether a member answers and follows the agreed leader. A view cannot tell whether it has been
// connected for etcd's health interval.
func (v *View) IsUp(agreed Agreement, id uint64) bool {
	a := v.ByID(id)
	return a != nil && a.ClusterID == agreed.ClusterID && a.Leader != 0 && a.Leader == agreed.Leader
}
