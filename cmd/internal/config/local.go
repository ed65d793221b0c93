package config

import (
	"cmp"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/probe"
)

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
