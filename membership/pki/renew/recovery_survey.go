package renew

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"

	"etcd-steward/internal/address"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki/certfile"
)

// configuredMembers returns the members that the settings name, this machine's first. They may be outdated.
func (s *Site) configuredMembers() (all []probe.Member) {
	e := s.etcd
	if e == nil {
		for _, w := range certfile.APIServers(s.machine, nil) {
			for _, url := range w.MainEtcdServers() {
				all = append(all, probe.Member{Name: url, ClientURLs: []string{url}})
			}
		}
		return all
	}
	initial, clients := e.InitialCluster(), e.URLs("advertise-client-urls")
	all = []probe.Member{{Name: e.Member(), PeerURLs: e.URLs("initial-advertise-peer-urls")}}
	for _, name := range slices.Sorted(maps.Keys(initial)) {
		if m := (probe.Member{Name: name, PeerURLs: initial[name], ClientURLs: clients}); !s.isOwn(m) {
			m.ClientURLs = []string{m.AtPeer()}
			all = append(all, m)
		}
	}
	return all
}

func (s *Site) isOwn(m probe.Member) bool {
	return s.etcd != nil &&
		(m.Name == s.etcd.Member() || address.In(s.etcd.URLs("initial-advertise-peer-urls"), peerURL(m)))
}

// preferTLS returns the first https URL, else the first one.
func preferTLS(urls []string) string {
	i := slices.IndexFunc(urls, func(url string) bool { return strings.HasPrefix(url, "https:") })
	return cmp.Or(urls[max(i, 0):]...)
}

func peerURL(m probe.Member) string { return preferTLS(m.PeerURLs) }

func (s *Site) clientURL(m probe.Member) string {
	switch {
	case s.isOwn(m):
		return preferTLS(slices.Concat(s.etcd.URLs("advertise-client-urls"), s.etcd.ClientURLs()))
	case len(m.PeerURLs) > 0 && probe.Misled(m, s.members):
		return m.AtPeer()
	}
	return preferTLS(m.ClientURLs)
}

// askPeers updates the member list, and returns the greeting of each member's peer port. Unlike the client
// port, it answers without a quorum and without a user.
func (s *Site) askPeers(ctx context.Context) []greeting {
	urlsOf := func() (urls []string) {
		for _, m := range s.members {
			urls = append(urls, peerURL(m))
		}
		return urls
	}
	asked := urlsOf()
	all := s.greetAll(ctx, asked, "/members", s.peerPair())
	for _, g := range all {
		if live := parseMembers(g.body); slices.ContainsFunc(live, s.isOwn) {
			s.members, s.listed = live, true
			break
		}
	}
	if slices.Equal(asked, urlsOf()) {
		return all
	}
	return s.greetAll(ctx, urlsOf(), "/members", s.peerPair())
}

func parseMembers(text []byte) (all []probe.Member) {
	var list []struct {
		probe.Member
		IsLearner bool
	}
	if json.Unmarshal(text, &list) != nil || len(list) > 64 {
		return nil
	}
	for _, m := range list {
		m.Learner, m.Name = m.IsLearner, cmp.Or(m.Name, peerURL(m.Member))
		all = append(all, m.Member)
	}
	slices.SortFunc(all, func(a, b probe.Member) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// A MemberState is what new handshakes show of a member.
type MemberState string

// The states.
const (
	MemberValid       MemberState = "valid"
	MemberExpired     MemberState = "expired"
	MemberRejecting   MemberState = "rejects valid ones" // usually because its CA has expired
	MemberUnreachable MemberState = "unreachable"
)

// A Member is a member as this machine sees it.
type Member struct {
	Name    string      `json:"name"`
	Host    string      `json:"host"`
	Own     bool        `json:"own"`
	Learner bool        `json:"learner"`
	State   MemberState `json:"certificates"`
	// Serves reports that it answered a linearizable read.
	Serves bool `json:"serves"`
}

// A Survey has the state of every member.
type Survey []Member

func stateOf(g greeting) MemberState {
	switch {
	case hasExpired(g.served):
		return MemberExpired
	case g.rejected:
		return MemberRejecting
	case g.err != nil:
		return MemberUnreachable
	}
	return MemberValid
}

func (r *Recovery) describeMember(m probe.Member, state MemberState) Member {
	host := cmp.Or(certfile.HostsOf([]string{peerURL(m), r.clientURL(m)})...)
	return Member{Name: m.Name, Host: host, Own: r.isOwn(m), Learner: m.Learner, State: state}
}

func (r *Recovery) surveyMembers(ctx context.Context) Survey {
	peers := r.askPeers(ctx)
	all := make(Survey, len(peers))
	var wg sync.WaitGroup
	for i, m := range r.members {
		wg.Go(func() {
			url, state := r.clientURL(m), stateOf(peers[i])
			client := peers[i]
			if len(m.PeerURLs) == 0 || client.err == nil {
				client = r.greetURL(ctx, url, "/version", r.clientPair())
			}
			if len(m.PeerURLs) == 0 || state == MemberValid && stateOf(client) != MemberUnreachable {
				state = stateOf(client)
			}
			conf := r.lenientTLS(r.clientPair(), func([]*x509.Certificate) {})
			all[i] = r.describeMember(m, state)
			all[i].Serves = client.err == nil && hasQuorum(ctx, url, conf)
		})
	}
	wg.Wait()
	return all
}

// Quorum reports whether a member answered a linearizable read. Members that reject this machine may have a
// quorum that cannot be seen.
func (v Survey) Quorum() bool { return slices.ContainsFunc(v, func(m Member) bool { return m.Serves }) }

// Lacking returns how many more voters need valid certificates for a majority.
func (v Survey) Lacking() int {
	voters := slices.DeleteFunc(slices.Clone(v), func(m Member) bool { return m.Learner })
	return max(0, len(voters)/2+1-(len(voters)-len(voters.Remaining())))
}

// Remaining returns the members that are left to recover: voters before learners, running ones first.
func (v Survey) Remaining() Survey {
	left := slices.DeleteFunc(slices.Clone(v), func(m Member) bool { return m.State == MemberValid })
	rank := func(m Member) int {
		switch {
		case m.Learner:
			return 2
		case m.State == MemberUnreachable:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(left, func(a, b Member) int { return rank(a) - rank(b) })
	return left
}
