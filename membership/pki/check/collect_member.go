package check

import (
	"context"
	"maps"
	"net"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
)

// A member is an etcd of this machine.
type member struct {
	c *collector
	*host.Workload
	version string
	others  []probe.Member
}

// A side is etcd's listener for clients or for peers.
type side struct{ name, prefix string }

var clientSide, peerSide = side{"client", ""}, side{"peer", "peer-"}

func (c *collector) newMember(ctx context.Context, w *host.Workload) *member {
	e := &member{c: c, Workload: w}
	if id, ok := memberOf(c.View, w); ok {
		e.others = slices.DeleteFunc(slices.Clone(c.View.Agreed().Members),
			func(m probe.Member) bool { return m.ID == id })
		if a := c.View.ByID(id); a != nil {
			e.version = a.Version
		}
	} else {
		initial := w.InitialCluster()
		delete(initial, w.Member())
		for _, name := range slices.Sorted(maps.Keys(initial)) {
			e.others = append(e.others, probe.Member{Name: name, PeerURLs: initial[name]})
		}
	}
	if e.version == "" && c.Thorough && w.Value("client-crl-file")+w.Value("peer-crl-file") != "" {
		if v, _ := control.EtcdVersion(ctx, c.m, w); v != nil {
			e.version = v.String()
		}
	}
	return e
}

func (e *member) fileOf(flag string) File { return e.c.fileIn(e.Workload, flag) }

// listOf returns the values of a setting; none if they are unclear.
func (e *member) listOf(flag string) []string {
	if e.Settings[flag].Unclear != "" {
		return nil
	}
	return conf.SplitList(e.Settings[flag].Value)
}

func (e *member) isAuto(s side) bool {
	return e.Settings[s.prefix+"auto-tls"].On() && e.Value(s.prefix+"cert-file") == ""
}

// trustOf returns what a side demands of any certificate.
func (e *member) trustOf(s side) Verifier {
	v := trusting(e.fileOf(s.prefix + "trusted-ca-file"))
	v.AllowedCNs, v.AllowedHosts = e.listOf(s.name+"-cert-allowed-cn"),
		e.listOf(s.name+"-cert-allowed-hostname")
	return v
}

// demandsOf returns how a listener verifies its clients; nothing if it asks for no certificate. A CA file
// alone makes it ask.
func (e *member) demandsOf(s side) []Verifier {
	if e.isAuto(s) || e.Value(s.prefix+"trusted-ca-file") == "" &&
		!e.Settings[s.prefix+"client-cert-auth"].On() {
		return nil
	}
	v := e.trustOf(s)
	v.CRL, v.Version = e.fileOf(s.name+"-crl-file"), e.version
	return []Verifier{v}
}

// dialsWith returns the pair that a side shows as a client.
func (e *member) dialsWith(s side) pair {
	prefix := s.prefix
	if e.Value(prefix+"client-cert-file") != "" {
		prefix += "client-"
	}
	return pair{e.fileOf(prefix + "cert-file"), e.fileOf(prefix + "key-file")}
}

// addListener adds the roles of the URLs of one listener, and returns its probes.
func (e *member) addListener(s side, r Role, urls []string, with pair) []*Probe {
	r.Holder = e.Name
	for _, u := range withScheme("http", urls) {
		e.c.addRole(Role{
			Name: r.Name, Holder: e.Name, Kind: Plaintext, URL: u,
			Optional: r.Optional,
		})
	}
	if urls = withScheme("https", urls); len(urls) == 0 {
		return nil
	}
	r.Kind, r.URL, r.Ciphers = Server, urls[0], e.listOf("cipher-suites")
	r.File, r.Key = e.fileOf(s.prefix+"cert-file"), e.fileOf(s.prefix+"key-file")
	if e.isAuto(s) {
		dir, _ := e.DataDir()
		r.Kind, r.Verifiers = AutoTLS, nil
		r.File = e.c.fileAt(path.Join(dir, "fixtures", s.name, "cert.pem"))
		r.File.Hidden = r.File.Err != nil // etcd creates it when it starts
	}
	r.Probes = e.c.planProbes(dial{pair: with}, urls...)
	e.c.addRole(r)
	return r.Probes
}

// addTrust adds the CA file and the CRL of a listener.
func (e *member) addTrust(s side, demands Verifier, probes []*Probe) {
	if demands.CA.Path != "" {
		e.c.addRole(Role{
			Name: s.name + " CA", Holder: e.Name, Kind: Bundle, File: demands.CA, Probes: probes,
			Started: e.c.startOf(e.Workload),
		})
	}
	if demands.CRL.Path != "" {
		e.c.addRole(Role{
			Name: s.name + " CRL", Holder: e.Name, Kind: CRL, File: demands.CRL, Version: e.version,
		})
	}
}

func (e *member) addClientSide(clients []client) {
	own := e.dialsWith(clientSide)
	verifiers, visitor := e.clientsOf(clients)
	if visitor.certificate() == nil {
		visitor = own
	}
	urls := slices.Concat(e.listOf("listen-client-http-urls"), e.ClientURLs())
	probes := e.addListener(clientSide, Role{Name: "server", Verifiers: verifiers}, urls, visitor)
	metrics := e.listOf("listen-metrics-urls")
	e.addListener(clientSide, Role{
		Name: "metrics", Optional: true,
		Verifiers: []Verifier{{CA: verifiers[0].CA, Hosts: hostsOf(metrics...)}},
	}, metrics, own)
	urls, demands := withScheme("https", urls), e.demandsOf(clientSide)
	if len(urls) == 0 || demands == nil {
		return
	}
	if s := e.Settings["enable-grpc-gateway"]; s.Value == "" || s.On() {
		e.c.addRole(Role{
			Name: "gateway", Holder: e.Name, Kind: Client, File: own.cert, Key: own.key, URL: urls[0],
			Gateway: true, Optional: true, Verifiers: demands,
			Probes: e.c.planProbes(dial{pair: visitor, gateway: own.cert.Path}, urls[0]),
		})
	}
	e.addTrust(clientSide, demands[0], probes)
}

// clientsOf returns how clients verify this etcd, in at least one verifier, and a pair of one of them.
func (e *member) clientsOf(clients []client) (verifiers []Verifier, visitor pair) {
	for _, k := range clients {
		urls := e.servedOf(k)
		if len(urls) > 0 && visitor.certificate() == nil {
			visitor = k.pair
		}
		if len(urls) > 0 && !k.caUnknown {
			verifiers = append(verifiers, k.verifierOf(urls...))
		}
	}
	anyone := Verifier{Hosts: hostsOf(e.listOf("advertise-client-urls")...)}
	// Servers and clients can have separate CAs, so etcd's own file only counts if it names the issuer.
	if ca := e.fileOf("trusted-ca-file"); len(verifiers) == 0 && namesIssuer(ca, e.fileOf("cert-file")) {
		anyone.CA = ca
	}
	return append(verifiers, anyone), visitor
}

// servedOf returns the https endpoints of a client that lead to this etcd.
func (e *member) servedOf(k client) []string {
	return slices.DeleteFunc(withScheme("https", k.urls),
		func(u string) bool { return !e.Serves([]string{u}) })
}

// addPeerSide assumes that the other members have this one's settings. Handshakes show where they differ.
func (e *member) addPeerSide(ctx context.Context) {
	own, urls := e.dialsWith(peerSide), e.listOf("listen-peer-urls")
	dialing := func(urls ...string) []Verifier {
		if e.isAuto(peerSide) || len(hostsOf(urls...)) == 0 {
			return nil
		}
		v := e.trustOf(peerSide)
		v.Hosts = hostsOf(urls...)
		return []Verifier{v}
	}
	server := Role{Name: "peer server", Verifiers: dialing(e.listOf("initial-advertise-peer-urls")...)}
	probes := e.addListener(peerSide, server, urls, own)
	client := Role{
		Name: "peer client", Holder: e.Name, Kind: Client, File: own.cert, Key: own.key,
		Verifiers: e.demandsOf(peerSide),
	}
	for _, other := range e.others {
		for _, p := range e.c.planProbes(dial{pair: own}, other.PeerURLs...) {
			client.Probes = append(client.Probes, p)
			e.c.addRole(Role{
				Name: server.Name, Holder: other.Name, Kind: Endpoint, URL: p.URL,
				Verifiers: dialing(p.URL), Probes: []*Probe{p},
			})
		}
	}
	if urls = withScheme("https", urls); len(urls) > 0 && client.Verifiers != nil {
		client.URL, client.Verifiers[0].Sources = urls[0], e.findSources(ctx, own.cert)
		e.c.addRole(client)
		e.addTrust(peerSide, client.Verifiers[0], probes)
	}
}

// lookupLimit bounds all DNS queries for one member.
const lookupLimit = 2 * time.Second

// findSources returns the addresses from which this machine reaches the other members.
func (e *member) findSources(ctx context.Context, cert File) (all []Source) {
	const skip = "peer-skip-client-san-verification"
	chain, _ := Load(cert.Data)
	if !e.c.Thorough || len(chain) == 0 || e.Settings[skip].On() || e.Settings["experimental-"+skip].On() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupLimit)
	defer cancel()
	for _, other := range e.others {
		for _, peer := range hostsOf(other.PeerURLs...) {
			// Connecting a UDP socket chooses a route and sends nothing.
			conn, err := new(net.Dialer).DialContext(ctx, "udp", net.JoinHostPort(peer, "2380"))
			if err != nil {
				continue
			}
			var s Source
			s.IP, _, _ = net.SplitHostPort(conn.LocalAddr().String())
			_ = conn.Close()
			if len(chain[0].DNSNames) > 0 && chain[0].VerifyHostname(s.IP) != nil {
				s.Names = resolveSource(ctx, s.IP, chain[0].DNSNames)
			}
			all = append(all, s)
		}
	}
	return all
}

// resolveSource returns the PTR records of an address, and those of the candidates that resolve to it.
func resolveSource(ctx context.Context, ip string, candidates []string) []string {
	names, _ := net.DefaultResolver.LookupAddr(ctx, ip)
	for i := range names {
		names[i] = strings.TrimSuffix(names[i], ".")
	}
	for _, name := range candidates {
		if found, _ := net.DefaultResolver.LookupHost(ctx, name); slices.Contains(found, ip) {
			names = append(names, name)
		}
	}
	return names
}
