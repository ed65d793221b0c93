package rollout

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host/conf"
)

// Settings are the values of flags, by name. As a change, an empty value removes a flag.
type Settings map[string]string

func (s Settings) urls(flag string) []string { return conf.SplitList(s[flag]) }

func (s Settings) setURLs(flag string, urls []string) { s[flag] = strings.Join(urls, ",") }

// ServesAnonymousTLS reports whether an etcd serves TLS to clients without certificates.
func (s Settings) ServesAnonymousTLS() bool {
	return s["trusted-ca-file"] == "" && strings.Contains(s["listen-client-urls"], "https://")
}

// EtcdChanges returns how `tls enable` changes the settings of a member, by action. was has the settings
// before the plan, with etcd's defaults. files has the paths for cert-file, key-file, trusted-ca-file and
// their counterparts for peers.
func (b *Basis) EtcdChanges(was, files Settings) map[string]Settings {
	all := map[string]Settings{}
	before := was
	for _, action := range []string{ActionServe, ActionSwitchPeers, ActionRequire} {
		after := maps.Clone(was)
		after.setFiles(files, action == ActionRequire || !was.ServesAnonymousTLS())
		b.setURLs(after, action)
		changes := maps.Clone(after)
		maps.DeleteFunc(changes, func(flag, value string) bool { return before[flag] == value })
		all[action], before = changes, after
	}
	return all
}

// setFiles sets the missing certificates. A CA for clients makes etcd demand their certificates, whatever
// client-cert-auth says, so it is left out unless demand is set.
func (s Settings) setFiles(files Settings, demand bool) {
	for flag, path := range files {
		if s[flag] == "" && (demand || flag != "trusted-ca-file") {
			s[flag] = path
		}
	}
	s["auto-tls"], s["peer-auto-tls"], s["peer-client-cert-auth"] = "", "", "true"
	if demand {
		s["client-cert-auth"] = "true"
	}
}

// setURLs changes the URLs from those before the plan to those after an action.
func (b *Basis) setURLs(s Settings, action string) {
	both := func(flag string, shift int) {
		s.setURLs(flag, union(s.urls(flag), secured(s.urls(flag),
			shift)))
	}
	only := func(flag string, shift int) { s.setURLs(flag, secured(s.urls(flag), shift)) }
	listen, shift := both, b.PeerPortShift
	if action == ActionRequire {
		listen = only
		s["initial-cluster"] = securedCluster(s["initial-cluster"], shift)
	}
	listen("listen-client-urls", 0)
	listen("listen-client-http-urls", 0)
	// Unlike a client port, a peer port serves one scheme.
	peers := only
	if shift != 0 {
		peers = listen
	}
	if action != ActionServe || shift != 0 {
		peers("listen-peer-urls", shift)
	}
	if action != ActionServe {
		peers("initial-advertise-peer-urls", shift)
		// Clients that follow the member list have their certificates by now.
		only("advertise-client-urls", 0)
	}
}

func securedCluster(initial string, shift int) string {
	var all []string
	for _, entry := range conf.SplitList(initial) {
		if name, peer, ok := strings.Cut(entry, "="); ok {
			entry = name + "=" + secured([]string{peer}, shift)[0]
		}
		all = union(all, []string{entry})
	}
	return strings.Join(all, ",")
}

// Serves reports whether a member advertises one of the client URLs, with either scheme, or whether its
// host is among the added names, as that of a load balancer is.
func (b *Basis) Serves(urls []string) bool {
	for _, raw := range urls {
		if u, err := url.Parse(raw); err == nil && slices.Contains(b.Hosts, u.Hostname()) {
			return true
		}
	}
	return slices.ContainsFunc(b.Members, func(m Member) bool {
		own := secured(append([]string{m.Endpoint}, m.ClientURLs...), 0)
		return slices.ContainsFunc(urls, func(u string) bool { return address.In(own, HTTPS(u)) })
	})
}

// APIServerChanges returns how `tls enable` changes the flags of an API server. files has the paths for
// etcd-cafile, etcd-certfile and etcd-keyfile. ours reports whether a list of URLs leads to the plan's
// cluster; the other lists stay unchanged.
func APIServerChanges(was, files Settings, ours func(urls []string) bool) Settings {
	changes := maps.Clone(files)
	maps.DeleteFunc(changes, func(flag, _ string) bool { return was[flag] != "" })
	if urls := was.urls("etcd-servers"); ours(urls) {
		changes.setURLs("etcd-servers", secured(urls, 0))
	}
	overrides := was.urls("etcd-servers-overrides")
	for i, override := range overrides {
		resource, list, _ := strings.Cut(override, "#")
		if urls := strings.Split(list, ";"); ours(urls) {
			overrides[i] = resource + "#" + strings.Join(secured(urls, 0), ";")
			changes.setURLs("etcd-servers-overrides", overrides)
		}
	}
	maps.DeleteFunc(changes, func(flag, value string) bool { return was[flag] == value })
	return changes
}
