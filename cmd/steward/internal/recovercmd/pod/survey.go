package pod

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/survivor"
)

// survey asks the running members at their client ports, where alone they prove a quorum.
func (m *member) survey(ctx context.Context, s *sight) {
	// Another installation is not sent this one's login.
	answers := append(slices.DeleteFunc(slices.Clone(s.answers), answer.IsStranger), s.own)
	var endpoints []string
	for _, a := range answers {
		for _, listed := range a.members {
			endpoints = append(endpoints, listed.Reached()...)
		}
	}
	s.view, s.Sides, s.Unasked, s.IsLoginRefused = nil, nil, "", false
	if len(endpoints) == 0 {
		return
	}
	slices.Sort(endpoints)
	err := m.lookAt(ctx, s, slices.Compact(endpoints))
	if err != nil {
		s.Unasked = err.Error()
		return
	}
	s.Sides = recovery.SidesOf(s.view)
	for _, a := range s.view.Answers {
		switch {
		case errors.Is(a.AuthErr, probe.ErrLoginQuorum) && a.Err != nil:
			s.Sides = append(s.Sides, lockedSides(answers, a.Endpoint)...)
		case a.AuthErr != nil && !errors.Is(a.AuthErr, probe.ErrLoginQuorum):
			s.Unasked, s.IsLoginRefused = a.AuthErr.Error(), true
		case a.Err != nil && len(a.Certificates) > 0:
			s.IsLoginRefused = true
		}
	}
	s.Minor, s.OthersMinor = m.etcd.minor(ctx), lowestMinor(s.view)
	if len(s.Sides) == 0 {
		s.Unasked = cmp.Or(s.Unasked, s.view.Silence())
	}
	isStopped := m.disk.State == recovery.Sound || m.disk.State == recovery.Damaged
	s.Disk.SurplusStatus = fact.Found(false)
	if isStopped && recovery.ID(s.view.Agreed().ClusterID) == m.disk.Cluster && s.view.Agreed().Quorum {
		found := survivor.SurplusOf(ctx, m.etcd.dir, m.etcd.wal(), s.access, s.view)
		s.Disk.SurplusStatus = found.Status
		if found.State == fact.Read {
			s.Disk.Surplus = found.String()
		}
	}
}

// lowestMinor returns the version that the answering voters would choose by themselves.
func lowestMinor(v *probe.View) (lowest int64) {
	for _, a := range v.Answering() {
		minor := minorOf(cmp.Or(a.Downgrade, a.Version))
		if !a.Learner && (lowest == 0 || minor < lowest) {
			lowest = minor
		}
	}
	return lowest
}

// lockedSides describes a member that cannot check a password for lack of a quorum, by what its peer port
// says.
func lockedSides(answers []answer, endpoint string) []recovery.Side {
	for _, a := range answers {
		side := recovery.Side{Cluster: a.Cluster}
		for _, listed := range a.members {
			m := recovery.Member{Name: listed.Name, ID: recovery.ID(listed.ID)}
			m.PeerURL = cmp.Or(listed.PeerURLs...)
			if !listed.Learner {
				side.Voters = append(side.Voters, m)
			}
			if listed.Leads(endpoint) && slices.Contains(listed.PeerURLs, a.URL) {
				side.Members = append(side.Members, m)
			}
		}
		if len(side.Members) > 0 {
			return []recovery.Side{side}
		}
	}
	return nil
}

func (m *member) lookAt(ctx context.Context, s *sight, endpoints []string) error {
	var configured probe.Access
	session, err := m.session()
	if err == nil {
		configured, err = session.Access()
	}
	if err != nil {
		return err
	}
	s.access, err = m.etcd.access(configured, endpoints)
	if err == nil {
		s.view, err = probe.Look(ctx, s.access, probe.Options{})
	}
	return err
}
