// Package address compares URLs by where they lead: the same address can be written in several ways, and
// behind a name or on another machine.
package address

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
)

// Same reports whether two URLs have the same scheme, host and port, without asking a name server.
func Same(a, b string) bool {
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	if errX != nil || errY != nil {
		return a == b
	}
	return x.Scheme == y.Scheme && x.Port() == y.Port() && SameHost(x, y)
}

// SameHost reports whether two URLs have the same host, without asking a name server.
func SameHost(x, y *url.URL) bool {
	if a, b := net.ParseIP(x.Hostname()), net.ParseIP(y.Hostname()); a != nil && b != nil {
		return a.Equal(b)
	}
	return strings.EqualFold(x.Hostname(), y.Hostname())
}

// In reports whether a URL is among others.
func In(urls []string, u string) bool {
	return slices.ContainsFunc(urls, func(x string) bool { return Same(x, u) })
}

// SameSet reports whether two lists hold the same URLs, in any order.
func SameSet(a, b []string) bool {
	lacks := func(other []string) func(string) bool { return func(u string) bool { return !In(other, u) } }
	return !slices.ContainsFunc(a, lacks(b)) && !slices.ContainsFunc(b, lacks(a))
}

// Resolve returns the IP addresses of a host. Without lookup, a name has none.
func Resolve(host string, lookup func(string) ([]string, error)) ([]string, error) {
	if ip := net.ParseIP(host); ip != nil {
		return []string{ip.String()}, nil
	}
	if lookup == nil {
		return nil, nil
	}
	found, err := lookup(host)
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns) && dns.IsNotFound:
		return nil, fmt.Errorf("%s does not resolve", host)
	case err != nil:
		return nil, fmt.Errorf("resolve %s: %w", host, err)
	}
	return found, nil
}

// lookupTimeout bounds a request to a name server that does not answer.
const lookupTimeout = 10 * time.Second

// Lookup resolves a name as the rest of this machine does.
func Lookup(name string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	return net.DefaultResolver.LookupHost(ctx, name)
}

// CheckHere returns an error unless a member's URL leads to this machine.
func CheckHere(raw string) error {
	here, err := isHere(raw)
	if err != nil {
		return fail.Refused(fmt.Errorf("the peer URL %s: %w", raw, err),
			"let the name resolve on this machine too, or make a plan with an address")
	}
	if !here {
		return fail.Refused(fmt.Errorf("the peer URL %s does not lead to this machine", raw),
			"run this on the machine that has that address, or make a plan with this machine's")
	}
	return nil
}

func isHere(raw string) (bool, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return false, err
	}
	found, err := Resolve(u.Hostname(), Lookup)
	if err != nil {
		return false, err
	}
	return isOwn(found...)
}

// IsHere reports whether a URL leads to this machine, without asking a name server.
func IsHere(raw string) bool {
	u, err := url.Parse(raw)
	if err != nil {
		return false
	}
	own, err := isOwn(u.Hostname())
	return IsLoopback(raw) || own && err == nil
}

// IsLoopback reports whether a URL leads each machine to itself.
func IsLoopback(raw string) bool {
	u, err := url.Parse(raw)
	return err == nil && IsLoopbackHost(u.Hostname())
}

// IsLoopbackHost reports whether a name or an IP address leads each machine to itself.
func IsLoopbackHost(host string) bool {
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	names := []string{"localhost", "localhost.localdomain", "ip6-localhost", "ip6-loopback"}
	return slices.Contains(names, name) || net.ParseIP(host).IsLoopback()
}

// isOwn reports whether one of the IP addresses is this machine's.
func isOwn(ips ...string) (bool, error) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		return false, fmt.Errorf("list this machine's addresses: %w", err)
	}
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && slices.ContainsFunc(ips, func(text string) bool {
			ip := net.ParseIP(text)
			return ip != nil && (n.IP.Equal(ip) || n.IP.IsLoopback() && n.Contains(ip))
		})
	}), nil
}

// bare matches a host without a scheme, and its port if it has one.
var bare = regexp.MustCompile(`^(?:\w[\w.-]*|\[[\da-fA-F:.]+\])(:\d+)?/?$`)

// IsHostPort reports whether text is host:port, without a scheme.
func IsHostPort(text string) bool {
	m := bare.FindStringSubmatch(text)
	return m != nil && m[1] != ""
}

// ServerURL returns the URL of a server that was typed as a URL, a host or host:port. Plain HTTP is never
// assumed.
func ServerURL(text string) string {
	if bare.MatchString(text) {
		return "https://" + text
	}
	return LowerSchemes(text)
}

var scheme = regexp.MustCompile(`(?i)(^|=|, *)(https?|s3|file)://`)

// LowerSchemes returns a URL, or a list such as m1=URL,m2=URL, with its schemes in lower case. url.Parse
// accepts HTTPS://, so a later test for the prefix https:// would take it for a plain connection.
func LowerSchemes(text string) string { return scheme.ReplaceAllStringFunc(text, strings.ToLower) }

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
