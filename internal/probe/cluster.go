package probe

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/votes"
)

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
