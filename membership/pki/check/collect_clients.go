package check

import (
	"cmp"
	"slices"

	"etcd-steward/internal/host"
)

// A client is a program on this machine that connects to etcd.
type client struct {
	role, holder string
	urls         []string
	pair
	ca         File
	caUnknown  bool // no setting names its CA file
	serverName string
	apiServer  *host.Workload // nil for other clients
}

// verifierOf returns how the client verifies the servers at some URLs.
func (k client) verifierOf(urls ...string) Verifier {
	v := trusting(k.ca)
	if v.Hosts = hostsOf(urls...); k.serverName != "" {
		v.Hosts = []string{k.serverName}
	}
	return v
}

func (r reader) newClient(role, holder string, urls []string, t host.ClientTLS) client {
	return client{
		role: role, holder: holder, urls: slices.Clone(urls), pair: pair{r.fileAt(t.Cert), r.fileAt(t.Key)},
		ca: r.fileAt(t.CA), serverName: t.ServerName,
	}
}

func (c *collector) findClients(members []*member) (all []client) {
	for _, w := range c.m.Part("kube-apiserver") {
		all = append(all, client{
			role: "API server", holder: w.Name, urls: w.EtcdServers(), ca: c.fileIn(w, "etcd-cafile"),
			pair: pair{c.fileIn(w, "etcd-certfile"), c.fileIn(w, "etcd-keyfile")}, apiServer: w,
		})
	}
	for _, e := range members {
		found := host.Reach(c.m, e.Workload)
		// Without a pair for this purpose, Reach falls back on the server's.
		if c.m.Tree().Exists(found.TLS.Cert) && found.TLS.Cert != "" &&
			found.TLS.Cert != e.fileOf("cert-file").Path {
			k := c.newClient("health check", e.Name, found.Endpoints, found.TLS)
			k.caUnknown = cmp.Or(e.Etcdctl["ETCDCTL_CACERT"].Value, e.Etcdctl["ETCDCTL_CA_FILE"].Value) == ""
			all = append(all, k)
		}
	}
	own := c.newClient("steward", "steward", c.Endpoints, c.TLS)
	if c.View != nil && len(c.Endpoints) > 0 {
		for _, m := range c.View.Agreed().Members {
			own.urls = append(own.urls, m.ClientURLs...)
		}
	}
	slices.Sort(own.urls)
	own.urls = slices.Compact(own.urls)
	if !slices.ContainsFunc(members, func(e *member) bool { return e.isAuto(clientSide) }) {
		all = append(all, own)
	}
	return append(all, c.findDaemon(own)...)
}

// addClient adds a client's certificate, and the members on other machines as it sees them.
func (c *collector) addClient(k client, members []*member) {
	r := Role{
		Name: k.role, Holder: k.holder, Kind: Client, File: k.cert, Key: k.key,
		Optional: k.apiServer == nil,
	}
	for _, u := range k.urls {
		probes := c.planProbes(dial{pair: k.pair}, u)
		r.Probes = append(r.Probes, probes...)
		if c.m.EtcdAt([]string{u}) == nil && c.Handshakes > 0 {
			c.addRemote(u, k, probes)
		}
	}
	for _, e := range members {
		if urls := e.servedOf(k); len(urls) > 0 {
			r.URL, r.Verifiers = urls[0], append(r.Verifiers, e.demandsOf(clientSide)...)
		}
	}
	if len(withScheme("https", k.urls)) == 0 {
		if k.apiServer != nil && len(k.urls) > 0 {
			c.addRole(Role{Name: k.role, Holder: k.holder, Kind: Plaintext, URL: k.urls[0]})
		}
		return
	}
	if r.File.Path != "" || len(r.Verifiers) > 0 {
		c.addRole(r)
	}
	if k.apiServer != nil && k.ca.Path != "" {
		c.addRole(Role{
			Name: k.role + " CA", Holder: k.holder, Kind: Bundle, File: k.ca,
			Started: c.startOf(k.apiServer),
		})
	}
}

// addRemote adds a client URL of another machine, or one more client that must trust it.
func (c *collector) addRemote(url string, k client, probes []*Probe) {
	i := slices.IndexFunc(c.roles, func(r Role) bool { return r.Name == "server" && r.Where() == url })
	switch {
	case i >= 0 && len(probes) > 0:
		c.roles[i].Verifiers = append(c.roles[i].Verifiers, k.verifierOf(url))
	case len(probes) > 0:
		c.addRole(Role{
			Name: "server", Kind: Endpoint, URL: url, Probes: probes,
			Verifiers: []Verifier{k.verifierOf(url)},
		})
	case i < 0 && c.View != nil && len(c.View.Answering()) > 0: // otherwise it may be a mere default
		c.addRole(Role{Name: "server", Kind: Plaintext, URL: url})
	}
}

// findDaemon returns a running stewardd whose certificate is not steward's: its own, or a stale copy.
func (c *collector) findDaemon(own client) []client {
	for _, dir := range []string{"/run/credentials/stewardd.service", host.CopiedCredentials} {
		k := c.newClient("stewardd", "stewardd", c.Endpoints, host.ClientTLS{
			CA: dir + "/etcd-ca", Cert: dir + "/etcd-cert", Key: dir + "/etcd-key", ServerName: own.serverName,
		})
		if k.certificate() != nil &&
			(!slices.Equal(k.cert.Data, own.cert.Data) || !slices.Equal(k.ca.Data, own.ca.Data)) {
			return []client{k}
		}
	}
	return nil
}
