package healthcmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// peerTimeout bounds a request to this machine's own peer port.
const peerTimeout = time.Second

// AskOwnPeerPort returns the member list of an etcd of this machine, and where it has asked; nothing if that
// fails. An etcd that has started without a quorum locks its database and serves no client.
func AskOwnPeerPort(ctx context.Context, m *host.Machine, e *host.Workload,
) (members []probe.Member, at string) {
	configured := e.URLs("initial-advertise-peer-urls")
	own := slices.IndexFunc(configured, address.IsHere)
	if own < 0 || e.Settings["initial-advertise-peer-urls"].Value == "" {
		return nil, ""
	}
	conf, err := host.PeerTLS(m, e, configured[own])
	if err != nil {
		return nil, "" // the check of the certificates reports it
	}
	members, _ = probe.MembersAtPeer(ctx, configured[own], conf, peerTimeout)
	return members, configured[own]
}

// findMoved returns nil unless an etcd of this machine runs at another address than its cluster knows.
func findMoved(ctx context.Context, m *host.Machine, e *host.Workload) *health.Obstacle {
	members, at := AskOwnPeerPort(ctx, m, e)
	i := slices.IndexFunc(members, func(listed probe.Member) bool { return listed.Name == e.Member() })
	leadsHere := func(u string) bool { return address.CheckHere(u) == nil }
	if i < 0 || len(members[i].PeerURLs) == 0 || slices.ContainsFunc(members[i].PeerURLs, leadsHere) {
		return nil
	}
	return &health.Obstacle{
		Text: fmt.Sprintf("this machine has a new address: its settings have %s, but the members look for each other by their list, which has %s",
			at, members[i].PeerURLs[0]),
		Next: hint.F("give the machines their old addresses and settings back; if all have moved for good, stop etcd on each, then on one: {steward restore survivor}"),
	}
}
