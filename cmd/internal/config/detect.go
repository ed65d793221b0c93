package config

import (
	"cmp"
	"fmt"
	"slices"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/probe"
)

// detect sets missing endpoints. Client files are used only for this machine's endpoint or one that a flag or
// variable names. Endpoints in the file without TLS are meant that way, unless they cannot work without.
func (r *resolver) detect() error {
	opts := r.opts
	meant, _ := r.Cluster(opts.Cluster)
	for i := range r.Clusters {
		cl := &r.Clusters[i]
		chosen := opts.Etcd != "" && !opts.NoEtcd && (len(r.Clusters) == 1 || cl == meant)
		if chosen {
			if err := r.obeyEtcd(cl); err != nil {
				return err
			}
		}
		from := r.origins[cl.at+".endpoints"]
		switch {
		case from.Kind == originFile:
			if !opts.NoEtcd && cl.TLS == (host.ClientTLS{}) && host.AllHTTPS(cl.Endpoints) {
				r.adopt(cl, host.DemandedFiles(r.machine(), cl.Endpoints))
			}
			continue
		case opts.NoEtcd, opts.Etcd == "" && from.Kind != "" && !host.AllHTTPS(cl.Endpoints): // no files needed
			r.adopt(cl, host.ClientSettings{})
			continue
		}
		m, name := r.machine(), cl.Secondary
		switch own := r.EtcdOf(cl, m); {
		case chosen:
			name = opts.Etcd
		case own != nil:
			name = own.Name
		case from.Kind == "" && !r.HasDefault():
			continue // check reports it
		}
		found, err := host.FindClientSettings(m, name)
		if err != nil && chosen {
			return fmt.Errorf("--etcd %s: %w", name, err)
		}
		if err != nil && from.Kind == "" {
			cl.ambiguous = err
			continue
		}
		isNamed := from.Kind != "" || cl.TLS != (host.ClientTLS{}) || found.Source != "" && m.Owner == nil
		if opts.AsksOnce && !isNamed && m.NoEtcd() != nil && !m.Listens() {
			cl.absent = m.NoEtcd()
		}
		r.adopt(cl, found)
	}
	return nil
}

// adopt sets the missing fields of a cluster to the detected values.
func (r *resolver) adopt(cl *Cluster, found host.ClientSettings) {
	origin := Origin{Kind: originDetection, Name: found.Source}
	if r.origins[cl.at+".endpoints"].Kind == "" {
		switch {
		case found.Source != "":
			cl.Endpoints = found.Endpoints
			r.origins[cl.at+".endpoints"] = origin
		case cl.TLS != (host.ClientTLS{}):
			cl.Endpoints = []string{"https://127.0.0.1:2379"}
		default:
			cl.Endpoints = []string{"http://127.0.0.1:2379"}
		}
	}
	if !host.AllHTTPS(cl.Endpoints) { // the files of a later TLS may be installed already
		files := map[string]*string{"ca": &cl.TLS.CA, "cert": &cl.TLS.Cert, "key": &cl.TLS.Key}
		for name, file := range files {
			if at := cl.at + ".tls." + name; r.origins[at].Kind == originCredential {
				*file = ""
				delete(r.origins, at)
			}
		}
	}
	if cl.TLS == (host.ClientTLS{}) && found.TLS != (host.ClientTLS{}) && host.AllHTTPS(cl.Endpoints) {
		cl.TLS = found.TLS
		for _, f := range []string{".tls.ca", ".tls.cert", ".tls.key"} {
			r.origins[cl.at+f] = origin
		}
	}
}

// ClusterOf returns the name of the configured cluster that an etcd belongs to; "" if there is none.
func (c *Config) ClusterOf(e *host.Workload) string {
	namesIt := func(cl Cluster) bool { return cmp.Or(cl.Secondary, cl.Name) == e.Name }
	i := slices.IndexFunc(c.Clusters, namesIt)
	if i < 0 {
		i = slices.IndexFunc(c.Clusters, func(cl Cluster) bool { return e.Serves(cl.Endpoints) })
	}
	if i < 0 {
		return ""
	}
	return c.Clusters[i].Name
}

// DaemonClusters returns the clusters of a machine's steward.yaml. An invalid file counts as an empty one: it
// must not prevent the renewal of etcd's certificates.
func DaemonClusters(m *host.Machine) (all []host.DaemonCluster) {
	c, err := Resolve(Options{
		Path: m.Path(DefaultPath), Optional: true, NoEtcd: true, Root: m.Root,
		// This process may be the daemon, whose credentials are only copies.
		LookupEnv: func(name string) (string, bool) {
			if name == "CREDENTIALS_DIRECTORY" {
				return "/nonexistent", true
			}
			return "", false
		},
	})
	if err != nil {
		return []host.DaemonCluster{{Name: DefaultCluster}}
	}
	for _, cl := range c.Clusters {
		all = append(all, host.DaemonCluster{Name: cl.Name, Endpoints: cl.Endpoints, TLS: cl.TLS})
	}
	return all
}

// localEtcds returns what the settings of a machine's etcds add to their answers.
func localEtcds(m *host.Machine) (all []probe.Local) {
	for _, e := range m.Etcds {
		if e.Unclear == nil {
			all = append(all, localEtcd(e.Settings))
		}
	}
	if m.Owner != nil && m.Owner.Settings != nil {
		all = append(all, localEtcd(m.Owner.Settings))
	}
	return all
}

func localEtcd(s conf.Settings) probe.Local {
	l := probe.Local{ClientURLs: conf.SplitList(cmp.Or(s["listen-client-urls"].Value, "http://localhost:2379"))}
	for _, flag := range []string{"listen-client-http-urls", "listen-metrics-urls"} {
		l.WebURLs = append(l.WebURLs, conf.SplitList(s[flag].Value)...)
	}
	if quota := s.Quota(); quota != conf.NoQuota {
		l.Quota = int64(quota)
	}
	return l
}
