package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// Recently is a little more than the time between two marks of a recorder.
const Recently = 90 * time.Second

// ID returns the ID of a cluster or a member as the facts have it.
func ID(id uint64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", id)
}

// Observe returns the facts that a checkup has: those of the members, and some of the store.
func Observe(in health.Input, findings []health.Finding) Master {
	m := Master{
		Sides: SidesOf(in.View), Contacts: contactsOf(in), Login: loginOf(in.View), Store: NoStore(),
		Disk: Disk{State: NoData},
	}
	// Only the master that has made a restore still knows the members that it left out.
	unseen := slices.DeleteFunc(slices.Clone(in.LeftOut), func(a *probe.Answer) bool {
		return slices.ContainsFunc(m.Sides, func(s Side) bool { return s.Cluster == ID(a.ClusterID) })
	})
	if len(unseen) > 0 {
		m.Sides = append(m.Sides, sideOf(unseen))
	}
	for _, f := range findings {
		if f.Cause == health.CauseExpired && f.Severity == health.Critical {
			m.ExpiredAnywhere = true
		}
		if f.Severity > health.Info {
			m.Findings = append(m.Findings, f)
		}
	}
	for _, r := range in.Roles {
		m.Expired = m.Expired || (len(r.Chain) > 0 && !r.Foreign && in.Now.After(r.Expires))
	}
	m.ExpiredAnywhere = m.ExpiredAnywhere || (m.Expired && len(m.Sides) == 0)
	b := in.Backup
	if b != nil && b.Configured {
		m.Store.Configured, m.Store.Revision = true, max(b.NewestRevision, b.ThroughRevision)
		m.Store.State = fact.Found(m.Store.Revision > 0).State
		if b.Err != nil {
			m.Store.State, m.Store.Problem = fact.Unread, b.Err.Error()
		}
		m.Store.Recording, m.Store.Break = in.Now.Sub(b.Through) < Recently, len(b.Breaks) > 0 && b.Stray == ""
	}
	return m
}

// contactsOf returns the client URLs that have given no answer.
func contactsOf(in health.Input) (all []Contact) {
	for _, a := range in.View.Answers {
		if a.Err == nil {
			continue
		}
		c := Contact{Member: Member{ID: ID(a.Named)}, URL: a.Endpoint, Reply: NoReply, Reason: a.Err.Error()}
		if a.Named == 0 && address.IsLoopback(a.Endpoint) {
			c.Member = Member{Name: in.Place.Name, PeerURL: in.Place.PeerURL}
		}
		switch {
		case a.AuthRefused, len(a.Certificates) > 0:
			c.Reply = Refused
		case errors.Is(a.Err, syscall.ECONNREFUSED):
			c.Reply = Closed
		}
		all = append(all, c)
	}
	return all
}

// loginOf returns nil if any member has accepted this user, or if none has judged the login.
func loginOf(v *probe.View) (refused *Login) {
	for _, a := range v.Answers {
		switch {
		case a.Err == nil && !a.AuthRefused && len(a.Members) > 0:
			return nil
		case a.AuthErr != nil && !errors.Is(a.AuthErr, probe.ErrLoginQuorum):
			refused = &Login{Reason: a.AuthErr.Error(), Advice: fail.AdviceOf(a.AuthErr)}
		}
	}
	return refused
}

// SidesOf groups the answers by their cluster, and then by their data.
func SidesOf(v *probe.View) (all []Side) {
	v, separate := takeSeparate(v)
	for _, a := range separate {
		all = append(all, sideOf(probe.Side{a}))
	}
	var clusters []uint64
	for _, a := range v.Answering() {
		if !slices.Contains(clusters, a.ClusterID) {
			clusters = append(clusters, a.ClusterID)
		}
	}
	for _, id := range clusters {
		answers := slices.DeleteFunc(v.Answering(), func(a *probe.Answer) bool { return a.ClusterID != id })
		all = append(all, sidesAmong(v, answers)...)
	}
	return all
}

func sidesAmong(v *probe.View, answers []*probe.Answer) (all []Side) {
	c := probe.SidesAmong(answers)
	groups := slices.Clone(c.Sides)
	for _, a := range answers {
		// A member that could not be compared is not known to need anything.
		if !slices.ContainsFunc(c.Sides, func(s probe.Side) bool { return s.Has(a.MemberID) }) {
			groups[0] = append(slices.Clone(groups[0]), a)
		}
	}
	for _, group := range groups {
		all = append(all, sideOf(group))
	}
	first := &all[0]
	for i := 1; i < len(all); i++ {
		all[i].Outvoted = !c.IsTied() && all[i].Leader == first.Leader && all[i].Revision <= first.Revision
	}
	for _, a := range groups[0] {
		state := c.StateOf(a.MemberID)
		if state == probe.MemberCutOff || state == probe.MemberStuck {
			first.Members = slices.DeleteFunc(first.Members, Member{ID: ID(a.MemberID)}.is)
		}
	}
	// Members that listen only on loopback, or behind a firewall, work although they do not answer here.
	standings := v.Standings()
	for id, standing := range standings {
		m, isListed := find(first.list(), Member{ID: ID(id)})
		if isListed && first.Quorum && standing.IsHidden() && answers[0].ClusterID == v.Agreed().ClusterID {
			first.Members = append(first.Members, m)
		}
	}
	return all
}

// sharedEndpoint returns a URL of a member that leads other masters to it too, if it has one.
func sharedEndpoint(a *probe.Answer) string {
	i := slices.IndexFunc(a.Members, func(m probe.Member) bool { return m.ID == a.MemberID })
	if i < 0 || !address.IsLoopback(a.Endpoint) {
		return a.Endpoint
	}
	shared := slices.DeleteFunc(slices.Clone(a.Members[i].ClientURLs), address.IsLoopback)
	return cmp.Or(append(shared, a.Endpoint)...)
}

func sideOf(group probe.Side) Side {
	speaker := group[max(0, slices.IndexFunc(group, func(a *probe.Answer) bool { return a.Quorum }))]
	s := Side{Cluster: ID(speaker.ClusterID), Quorum: group.HasQuorum(), Leader: ID(speaker.Leader)}
	entries := map[uint64]Member{}
	for _, listed := range speaker.Members {
		m := Member{Name: listed.Name, PeerURL: cmp.Or(listed.PeerURLs...), ID: ID(listed.ID)}
		entries[listed.ID] = m
		if listed.Learner {
			s.Learners = append(s.Learners, m)
		} else {
			s.Voters = append(s.Voters, m)
		}
	}
	for _, a := range group {
		m := entries[a.MemberID]
		m.ID = ID(a.MemberID)
		m.Endpoint = sharedEndpoint(a)
		m.Committed = a.Index
		s.Members = append(s.Members, m)
		s.Revision = max(s.Revision, a.Revision)
		s.Size = max(s.Size, a.DBSize)
		s.V2Keys = s.V2Keys || a.MayHaveV2Keys()
		for _, alarm := range a.Alarms {
			if !slices.Contains(s.Alarms, alarm.Kind) {
				s.Alarms = append(s.Alarms, alarm.Kind)
			}
		}
	}
	return s
}

// place adds a side that a master has seen. The masters look at different moments, and each may miss some
// answers, so two looks at one cluster are no evidence that its members differ.
func (s *scene) place(side Side, seenBy Master) {
	isOfCluster := func(other Side) bool { return other.Cluster == side.Cluster }
	isPlaced := func(m Member) bool { return s.sideOf(m) != nil }
	i := slices.IndexFunc(s.sides, isOfCluster)
	isOnlySide := count(s.sides, isOfCluster) == 1 && count(seenBy.Sides, isOfCluster) == 1
	switch {
	case isOnlySide && s.sides[i].mayShareData(side):
		s.sides[i] = s.sides[i].joined(side)
	case !slices.ContainsFunc(side.Members, isPlaced) && !s.isUnrelated(side):
		s.sides = append(s.sides, side)
	}
	// Only one master may be able to tell, as by the date at which its member began empty.
	for i, placed := range s.sides {
		isSame := isOfCluster(placed) && side.isAmong(placed.Members)
		s.sides[i].IsBreak = placed.IsBreak || (isSame && side.IsBreak)
	}
}

func count(sides []Side, is func(Side) bool) int {
	return len(sides) - len(slices.DeleteFunc(slices.Clone(sides), is))
}

// mayShareData is false for two member lists, and for a member without a quorum that is ahead of one.
func (side Side) mayShareData(other Side) bool {
	isUnlisted := func(m Member) bool { return !has(other.Voters, Member{ID: m.ID}) }
	isAhead := func(a, b Side) bool { return !a.Quorum && b.Quorum && a.Revision > b.Revision }
	hasSameVoters := len(side.Voters) == len(other.Voters) && !slices.ContainsFunc(side.Voters, isUnlisted)
	return hasSameVoters && !isAhead(side, other) && !isAhead(other, side)
}

// joined returns the members of two looks. Beside a quorum, those without one count as cut off.
func (side Side) joined(other Side) Side {
	switch {
	case side.Quorum && !other.Quorum:
		return side
	case other.Quorum && !side.Quorum:
		return other
	}
	unseen := slices.DeleteFunc(slices.Clone(other.Members), side.Has)
	side.Members = slices.Concat(side.Members, unseen)
	if len(side.Learners) < len(other.Learners) {
		side.Learners = other.Learners
	}
	side.Revision = max(side.Revision, other.Revision)
	side.V2Keys = side.V2Keys || other.V2Keys
	return side
}

// isUnrelated reports whether a side is a cluster of its own, on machines that the person does without.
func (s *scene) isUnrelated(side Side) bool {
	isReached := func(m Member) bool { return s.masterOf(m) != nil }
	isAllGone := len(side.Voters) > 0 && len(s.withoutGone(side.Voters)) == 0
	return isAllGone && !slices.ContainsFunc(side.Members, isReached)
}
