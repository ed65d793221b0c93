package change

import (
	"fmt"
	"net"
	"net/url"
	"slices"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/certfile"
)

// debianHostAddress is where the host name leads in Debian's /etc/hosts.
const debianHostAddress = "127.0.1.1"

// bestAddress returns the first address of a name that other machines can reach, or else the first.
func bestAddress(found []string) string {
	i := slices.IndexFunc(found, func(ip string) bool { return net.ParseIP(ip).IsGlobalUnicast() })
	return found[max(0, i)]
}

// withOutside adds a listener that other machines reach, if those for an advertised name are all on loopback.
func withOutside(listeners []string, advertised string, b membership.Basis) ([]string, error) {
	u, err := url.Parse(advertised)
	if err != nil || address.IsLoopback(advertised) ||
		slices.ContainsFunc(listeners, func(at string) bool { return !address.IsLoopback(at) }) {
		return listeners, err
	}
	ip := outsideAddress(b)
	if ip == nil {
		return nil, fail.Refused(fmt.Errorf("%s resolves to a loopback address on this machine", u.Hostname()),
			"in /etc/hosts, give that name the address at which other machines reach this one")
	}
	return append(listeners, u.Scheme+"://"+net.JoinHostPort(ip.String(), u.Port())), nil
}

// outsideAddress returns the address from which this machine reaches another member, or else its only IPv4
// address; nil if it has several. Listening on all of them could expose etcd to a public network.
func outsideAddress(b membership.Basis) net.IP {
	for _, m := range b.Members {
		for _, name := range certfile.HostsOf(m.PeerURLs) {
			found, _ := address.Resolve(name, address.Lookup)
			for _, to := range found {
				if from := address.Source(to); from.IsGlobalUnicast() {
					return from
				}
			}
		}
	}
	var own []net.IP
	all, _ := net.InterfaceAddrs() // without them, the address is unknown
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast() {
			own = append(own, n.IP)
		}
	}
	if len(own) != 1 {
		return nil
	}
	return own[0]
}
