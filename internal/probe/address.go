package probe

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"etcd-steward/internal/address"
)

const defaultClientPort = "2379"

// usesDefaultPorts reports whether the member has etcd's default peer port. Beside any other, the default
// client port probably belongs to another cluster of that host.
func usesDefaultPorts(m Member) bool {
	return slices.ContainsFunc(m.PeerURLs, func(u string) bool { return strings.HasSuffix(u, ":2380") })
}

// Leads reports whether an endpoint that was asked is one of the member's client URLs.
func (m Member) Leads(endpoint string) bool {
	return slices.ContainsFunc(m.ClientURLs,
		func(u string) bool { return strings.TrimSuffix(u, "/") == endpoint })
}

// IsAt reports whether an answer comes from the member's address, whichever cluster it is of. A member that a
// restore by hand has listed, and that has not started since, has only a peer URL to tell by.
func (m Member) IsAt(a *Answer) bool {
	if len(m.ClientURLs) > 0 {
		return m.Leads(a.Endpoint)
	}
	return slices.ContainsFunc(a.Members, func(own Member) bool {
		return own.ID == a.MemberID && len(m.PeerURLs) > 0 && address.SameSet(own.PeerURLs, m.PeerURLs)
	})
}

// SharesHost reports whether two members, of any clusters, have peer URLs with one host.
func (m Member) SharesHost(other Member) bool {
	for _, a := range m.PeerURLs {
		for _, b := range other.PeerURLs {
			x, errX := url.Parse(a)
			y, errY := url.Parse(b)
			if errX == nil && errY == nil && address.SameHost(x, y) {
				return true
			}
		}
	}
	return false
}

// AtPeer returns the client URL that the member should have: the host of its peer URL, on the port of its
// client URL. It is "" if the member has no peer URL.
func (m Member) AtPeer() string {
	for _, p := range m.PeerURLs {
		peer, err := url.Parse(p)
		if err != nil || peer.Hostname() == "" {
			continue
		}
		scheme, port := peer.Scheme, defaultClientPort
		if len(m.ClientURLs) > 0 {
			if c, err := url.Parse(m.ClientURLs[0]); err == nil && c.Port() != "" {
				scheme, port = c.Scheme, c.Port()
			}
		}
		return scheme + "://" + net.JoinHostPort(peer.Hostname(), port)
	}
	return ""
}

// Reached returns the URLs at which to ask for the member: its client URLs, and the one at its peer address
// if those may lead elsewhere.
func (m Member) Reached() []string {
	if at := m.AtPeer(); at != "" && (len(m.ClientURLs) == 0 || Misled(m, nil)) {
		return append(slices.Clone(m.ClientURLs), at)
	}
	return m.ClientURLs
}

// Misled reports whether a member's client URLs do not lead every machine to it: they are loopback addresses,
// or another member has them too. Where a whole cluster runs on one machine, loopback is right.
func Misled(m Member, all []Member) bool {
	at := m.AtPeer()
	if len(m.ClientURLs) == 0 || at == "" || m.Leads(at) || isOwnName(at) {
		return false
	}
	return !slices.ContainsFunc(m.ClientURLs, func(u string) bool { return !address.IsLoopback(u) }) ||
		slices.ContainsFunc(all, func(other Member) bool {
			return other.ID != m.ID && slices.ContainsFunc(m.ClientURLs,
				func(u string) bool { return other.Leads(strings.TrimSuffix(u, "/")) })
		})
}

// isOwnName reports whether a URL has one of the names that every machine has for itself. Other loopback
// addresses are given to single members on purpose.
func isOwnName(raw string) bool {
	u, err := url.Parse(raw)
	return err == nil && slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, u.Hostname())
}
