package members

import (
	"os"
	"strings"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
)

// ReachAsMember lets a site reach the cluster with the certificates of the member that this machine is to
// become, if neither etcd nor steward is configured here yet. The plan may still have to bring them.
func ReachAsMember(site *change.Site, cl config.Cluster, p *plan.Plan) error {
	site.Certified = func() error { return reachAsMember(site, cl, p) }
	return site.Certified()
}

func reachAsMember(site *change.Site, cl config.Cluster, p *plan.Plan) error {
	b, err := membership.BasisOf(*p)
	if err != nil || b.Adds == nil || site.Access.TLS != nil || address.CheckHere(b.Adds.PeerURL) != nil {
		return err
	}
	cl.Endpoints = nil
	for _, m := range b.Members {
		for _, u := range m.ClientURLs {
			if m.ID != b.Removes && strings.HasPrefix(u, "https://") {
				cl.Endpoints = append(cl.Endpoints, u)
			}
		}
	}
	if len(cl.Endpoints) == 0 {
		return nil
	}
	e, err := site.Host.Prospect(b)
	if err != nil || e == nil {
		return nil //nolint:nilerr // the step that checks this machine reports it, with a hint
	}
	cl.TLS = clientFiles(site.Host.Machine, e)
	etcd, err := cl.Etcd()
	if err != nil {
		return nil //nolint:nilerr // the same
	}
	site.Access.Endpoints, site.Access.TLS = nil, etcd.TLS
	return nil
}

// clientFiles returns the certificate for clients on this machine, or else the member's own.
func clientFiles(m *host.Machine, e *host.Workload) host.ClientTLS {
	t := host.Reach(m, e).TLS
	if _, err := os.Stat(t.Cert); err == nil {
		return t
	}
	return host.ClientTLS{CA: e.Value("trusted-ca-file"), Cert: e.Value("cert-file"), Key: e.Value("key-file")}
}
