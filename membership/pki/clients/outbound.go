package clients

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
)

// Outbound returns the connections that processes of this machine, also in containers, have to any of the
// URLs. Their protocols are unknown.
func Outbound(m *host.Machine, urls []string) (all []Client, err error) {
	servers := map[netip.AddrPort]bool{}
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil || u.Port() == "" {
			continue
		}
		ips, _ := address.Resolve(u.Hostname(), address.Lookup) // then no client finds it either
		for _, ip := range ips {
			if server, err := netip.ParseAddrPort(net.JoinHostPort(ip, u.Port())); err == nil {
				servers[server] = true
			}
		}
	}
	sockets, err := ownSockets()
	if err != nil {
		return nil, fmt.Errorf("list the connections to etcd: %w", err)
	}
	sockets = append(sockets, containerSockets("")...)
	own, flows := ownAddresses(), map[flowKey]*flow{}
	for _, s := range sockets {
		port := s.remote.Port()
		anywhere := servers[netip.AddrPortFrom(netip.IPv4Unspecified(), port)] ||
			servers[netip.AddrPortFrom(netip.IPv6Unspecified(), port)]
		if servers[s.remote] || anywhere && own[s.remote.Addr()] {
			flows[flowKey{s.local, port}] = &flow{Client: Client{
				Addr: s.local, Protocol: Unknown,
				Open: true,
			}}
		}
	}
	nameProcesses(m, flows, sockets)
	for _, f := range flows {
		if f.PID != 0 { // otherwise it was closed meanwhile
			all = append(all, f.Client)
		}
	}
	return all, nil
}
