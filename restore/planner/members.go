package planner

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/cluster"
)

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(u string) bool { return address.In(b, u) })
}

// isPlanned reports whether the new cluster has a member at one of the peer URLs, with or without TLS.
func isPlanned(b cluster.Basis, name string, peers []string) bool {
	b.Old = []cluster.Member{{Name: name, PeerURLs: peers}}
	return len(b.Outsiders()) == 0
}

// grownCluster returns the present voters as an initial cluster if one of them answers that the backup does
// not list; otherwise "". A list that is only shorter may be that of a member which has started empty.
func (r *Restoration) grownCluster() string {
	if r.options.Single || r.options.InitialCluster != "" || r.moved != nil {
		return ""
	}
	var pairs []string
	own, hasOwn, grown := r.basis.Members[0], false, false
	for _, m := range r.present.Members {
		if m.Learner || m.Name == "" {
			continue
		}
		hasOwn = hasOwn || m.Name == own.Name && address.SameSet(m.PeerURLs, own.PeerURLs)
		grown = grown || r.present.answers(m) && !isPlanned(r.basis, m.Name, m.PeerURLs)
		for _, u := range m.PeerURLs {
			pairs = append(pairs, m.Name+"="+u)
		}
	}
	if !hasOwn || !grown {
		return ""
	}
	return strings.Join(pairs, ",")
}

func (p presentCluster) answers(m probe.Member) bool { return slices.Contains(p.answering, m.ID) }

func (p presentCluster) answersAt(peers []string) bool {
	isIt := func(m probe.Member) bool { return overlap(m.PeerURLs, peers) && p.answers(m) }
	return slices.ContainsFunc(p.Members, isIt)
}

// refuseRunning refuses while members run that no step of the plan stops. The plan itself would find them
// only after it has stopped this machine.
func (r *Restoration) refuseRunning(ctx context.Context) (err error) {
	var names []string
	if r.options.File != nil && !r.basis.Clone {
		if names, err = r.listeningOutsiders(ctx); err != nil {
			return err
		}
	}
	for _, m := range r.present.Members {
		if !r.basis.Moved && r.present.answers(m) && !isPlanned(r.basis, m.Name, m.PeerURLs) &&
			m.Name != r.basis.Members[0].Name {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	list := strings.Join(slices.Compact(names), ", ")
	return fail.Refused(fmt.Errorf("members outside this restore still answer: %s", list), hint.F(
		"their data may be newer: type %s there; to restore anyway, stop and disable etcd on %s",
		hint.F("{steward health}").Elsewhere(), list))
}

// listeningOutsiders needs no certificate of the old cluster. It also tries the members in etcd's
// configuration, which may have joined after the file was made.
func (r *Restoration) listeningOutsiders(ctx context.Context) ([]string, error) {
	e, err := r.site.Machine.Etcd(r.site.Etcd)
	if err != nil {
		return nil, err
	}
	known := slices.Clone(r.basis.Old)
	for name, peers := range e.InitialCluster() {
		known = append(known, cluster.Member{Name: name, PeerURLs: peers})
	}
	// The old cluster may know this machine's etcd by another address, such as localhost.
	own := slices.Concat(e.URLs("listen-peer-urls"), e.URLs("listen-client-urls"))
	nameAt := map[string]string{}
	for _, m := range known {
		for _, u := range slices.Concat(m.PeerURLs, m.ClientURLs) {
			samePort := func(listener string) bool { return parseURL(listener).Port() == parseURL(u).Port() }
			isOwn := address.IsHere(u) && slices.ContainsFunc(own, samePort)
			if !isOwn && !isPlanned(r.basis, m.Name, m.PeerURLs) {
				nameAt[u] = cmp.Or(m.Name, u)
			}
		}
	}
	open, err := address.Listening(ctx, slices.Collect(maps.Keys(nameAt)))
	for i, u := range open {
		open[i] = nameAt[u]
	}
	return open, err
}

// parseURL returns an empty URL for an invalid one.
func parseURL(raw string) *url.URL {
	u, _ := url.Parse(raw)
	return cmp.Or(u, new(url.URL))
}

// LeftOut returns the old members that can be added again at their addresses, by name.
func LeftOut(b cluster.Basis) (all []cluster.Member) {
	for _, m := range b.Old {
		if !b.Moved && len(m.PeerURLs) > 0 && !isPlanned(b, m.Name, m.PeerURLs) {
			m.Name = cmp.Or(m.Name, parseURL(m.PeerURLs[0]).Hostname())
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}
