package checkup

import (
	"context"
	"crypto/tls"
	"net/url"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

const (
	discoverStoreTimeout = 3 * time.Second
	maxDiscoveredURLs    = 32 // of one source
)

// MemberSources know members: this machine's etcd and API server by their settings, its stewardd by its last
// survey, and the newest backup.
type MemberSources struct {
	Etcd    string // name of this machine's etcd; "" if there is only one
	Listen  string // address of this machine's stewardd
	Cluster string // its name for the cluster
	// Endpoints are those that the user has named. A source that knows none of them may mean another cluster.
	Endpoints []string
	// Backup returns the members of the cluster at the time of its newest backup.
	Backup func(context.Context) []object.ClusterMember
}

// Lists returns one function for each source, which returns client URLs. URLs from a daemon or a store are
// used only with the TLS of the configured endpoints, and the password is sent only to servers that the
// configured authorities have signed.
func (s MemberSources) Lists(with *tls.Config, username string) []func(context.Context) []string {
	untrusted := func(u string) bool {
		if strings.HasPrefix(u, "https://") {
			return with == nil || username != "" && with.RootCAs == nil
		}
		return with != nil || username != ""
	}
	var all []func(context.Context) []string
	for i, source := range []func(context.Context) []string{s.configured, s.seenByDaemon, s.backedUp} {
		all = append(all, func(ctx context.Context) []string {
			urls := source(ctx)
			if len(s.Endpoints) > 0 &&
				!slices.ContainsFunc(s.Endpoints, func(e string) bool { return isOneOf(e, urls) }) {
				return nil
			}
			if i > 0 { // not from this machine's own settings
				urls = slices.DeleteFunc(urls, untrusted)
			}
			return urls[:min(len(urls), maxDiscoveredURLs)]
		})
	}
	return all
}

// configured returns the members in the settings of this machine's etcd and API server.
func (s MemberSources) configured(context.Context) (all []string) {
	m := host.Detect("/")
	if s.Etcd == "" { // the API server may use another etcd than the named one
		for _, p := range m.Part("kube-apiserver") {
			all = append(all, p.MainEtcdServers()...)
		}
	}
	e, err := m.Etcd(s.Etcd)
	if err != nil {
		return all
	}
	own := slices.Concat(e.URLs("advertise-client-urls"), e.URLs("listen-client-urls"))
	for _, peers := range e.InitialCluster() {
		all = append(all, probe.Member{PeerURLs: peers, ClientURLs: own}.AtPeer())
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (s MemberSources) seenByDaemon(ctx context.Context) (all []string) {
	known := status.Ask(ctx, s.Listen).Cluster(s.Cluster)
	if known == nil || known.View == nil {
		return nil
	}
	for _, m := range known.View.Members {
		all = append(all, probe.Member{PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}.Reached()...)
	}
	return all
}

func (s MemberSources) backedUp(ctx context.Context) (all []string) {
	ctx, cancel := context.WithTimeout(ctx, discoverStoreTimeout)
	defer cancel()
	found := make(chan []object.ClusterMember, 1)
	// A directory on a network file system can hang in the kernel, which ignores contexts.
	go func() { found <- s.Backup(ctx) }()
	select {
	case members := <-found:
		for _, m := range members {
			all = append(all, probe.Member{PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}.Reached()...)
		}
	case <-ctx.Done():
	}
	return all
}

// isOneOf reports whether an endpoint is one of these client URLs, or this machine's loopback address for
// one.
func isOneOf(endpoint string, urls []string) bool {
	if !strings.Contains(endpoint, "://") {
		endpoint = "http://" + endpoint
	}
	e, err := url.Parse(endpoint)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(urls, func(raw string) bool {
		u, err := url.Parse(raw)
		return err == nil && u.Port() == e.Port() && (u.Hostname() == e.Hostname() ||
			address.IsLoopback(endpoint) && address.IsHere(raw))
	})
}
