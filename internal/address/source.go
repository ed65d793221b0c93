package address

import "net"

// Source returns the address from which this machine connects to an IP address; nil if it has no route.
func Source(to string) net.IP {
	// Connecting a UDP socket selects the route and sends nothing.
	conn, err := net.DialUDP("udp", nil, &net.UDPAddr{IP: net.ParseIP(to), Port: 2380})
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close() }()
	return conn.LocalAddr().(*net.UDPAddr).IP
}
