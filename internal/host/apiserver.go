package host

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host/conf"
)

// MainEtcdServers returns the etcd endpoints that an API server uses by default.
func (w *Workload) MainEtcdServers() []string {
	return conf.SplitList(w.Settings["etcd-servers"].Value)
}

// EtcdServers also returns the endpoints that --etcd-servers-overrides sets for single resources.
func (w *Workload) EtcdServers() []string {
	all := w.MainEtcdServers()
	for _, override := range conf.SplitList(w.Settings["etcd-servers-overrides"].Value) {
		_, urls, _ := strings.Cut(override, "#")
		for url := range strings.SplitSeq(urls, ";") {
			if url != "" && !slices.Contains(all, url) {
				all = append(all, url)
			}
		}
	}
	return all
}

// Serves reports whether an etcd of this machine answers clients at one of the URLs.
func (w *Workload) Serves(urls []string) bool {
	advertised := conf.SplitList(w.Settings["advertise-client-urls"].Value)
	for _, own := range slices.Concat(w.ClientURLs(), advertised) {
		listen, err := url.Parse(own)
		if err != nil {
			continue
		}
		anywhere := net.ParseIP(listen.Hostname()).IsUnspecified()
		for _, raw := range urls {
			u, err := url.Parse(raw)
			if err == nil && u.Port() == listen.Port() && (sameHost(own, raw) ||
				address.IsLoopback(raw) && (anywhere || address.IsLoopback(own)) ||
				anywhere && address.IsHere(raw)) {
				return true
			}
		}
	}
	return false
}

// EtcdAt returns the only etcd that serves one of the URLs; nil if none or several do.
func (m *Machine) EtcdAt(urls []string) (found *Workload) {
	for i := range m.Etcds {
		if e := &m.Etcds[i]; e.Serves(urls) {
			if found != nil {
				return nil
			}
			found = e
		}
	}
	return found
}

// MainEtcd returns the etcd in --etcd-servers of this machine's API servers; nil if it is not here.
func (m *Machine) MainEtcd() *Workload {
	var urls []string
	for _, p := range m.Part("kube-apiserver") {
		urls = append(urls, p.MainEtcdServers()...)
	}
	return m.EtcdAt(urls)
}

// Overrides returns the resources that --etcd-servers-overrides of a machine's API servers keep in an
// etcd, as in "/events".
func (w *Workload) Overrides(m *Machine) (resources []string) {
	for _, p := range m.Part("kube-apiserver") {
		for _, override := range conf.SplitList(p.Settings["etcd-servers-overrides"].Value) {
			resource, urls, _ := strings.Cut(override, "#")
			if w.Serves(strings.Split(urls, ";")) && !slices.Contains(resources, resource) {
				resources = append(resources, resource)
			}
		}
	}
	return resources
}

// Mention is a setting that contains a URL of etcd.
type Mention struct {
	File string `json:"file"` // manifest, unit or environment file
	Name string `json:"name"` // of the workload: kube-apiserver
	Flag string `json:"flag"` // etcd-servers
	URL  string `json:"url"`  // as written in the setting
}

// Mentions returns where the API servers and the etcds of this machine refer to a URL of etcd:
// --etcd-servers, initial-cluster. http and https, and a trailing slash, make no difference.
func (m *Machine) Mentions(wanted string) []Mention {
	var all []Mention
	for _, w := range slices.Concat(m.Parts, m.Etcds) {
		for _, flag := range []string{"etcd-servers", "etcd-servers-overrides", "initial-cluster"} {
			s := w.Settings[flag]
			for _, u := range strings.FieldsFunc(s.Value,
				func(r rune) bool { return strings.ContainsRune(",;#=", r) }) {
				if sameHost(u, wanted) {
					all = append(all, Mention{File: s.Source, Name: w.Name, Flag: flag, URL: u})
				}
			}
		}
	}
	slices.SortFunc(all, func(a, b Mention) int {
		return strings.Compare(a.File+a.Flag+a.URL, b.File+b.Flag+b.URL)
	})
	return slices.Compact(all)
}

// sameHost reports whether two URLs have the same host and port.
func sameHost(a, b string) bool {
	x, errX := url.Parse(strings.TrimSpace(a))
	y, errY := url.Parse(strings.TrimSpace(b))
	return errX == nil && errY == nil && x.Host != "" && strings.EqualFold(x.Host, y.Host)
}
