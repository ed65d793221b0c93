package change

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// checkPeers talks to every member's peer URL as this machine's etcd will. That checks the network, the
// certificates in both directions, the cluster and the clocks.
func (l *local) checkPeers(ctx context.Context, found *problems, e *host.Workload) {
	conf, err := host.PeerTLS(l.Machine, e, l.basis.Adds.PeerURL)
	certified := found.passes(err)
	c, err := l.survey(ctx)
	err = fail.Hint(err, readvertiseHint(l.basis))
	if !found.passes(err) || !certified {
		return
	}
	for _, m := range c.Members {
		// Every voter answered when the plan was made. If one does not answer here, this machine is cut off
		// from it.
		if m.ID == l.basis.Removes || m.Learner && m.Answer == nil {
			continue
		}
		for _, u := range m.PeerURLs {
			found.add(l.checkPeer(ctx, m.Spec, u, conf))
		}
	}
}

func (l *local) checkPeer(ctx context.Context, m membership.Spec, peerURL string, conf *tls.Config) error {
	cluster, skew, err := probe.Greet(ctx, peerURL, conf, callLimit)
	switch {
	case err != nil:
		return fail.Refused(fmt.Errorf("%s cannot be reached as a peer from here: %w", m, err), peerHint(err))
	case membership.ID(cluster) != l.basis.ClusterID:
		return fail.Refused(fmt.Errorf("%s leads to a member of cluster %s, and the plan is for %s",
			peerURL, membership.ID(cluster), l.basis.ClusterID),
			"check where that name leads on this machine")
	case skew.Abs() > skewMax:
		return fail.Refused(fmt.Errorf("the clock of %s differs by %v from this machine's", m, skew.Abs()),
			"synchronize the clocks (chronyd, systemd-timesyncd)")
	}
	return nil
}

// readvertiseHint returns the way out if a member's client URL leads each machine to itself.
func readvertiseHint(b membership.Basis) hint.Text {
	for _, m := range b.Members {
		urls := probe.Member{PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}
		if m.ID != b.Removes && probe.Misled(urls, nil) {
			return hint.F("%s advertises a loopback URL to clients; roll this plan back, and on its machine: {steward member update %s %s --client-url %s}",
				m.Short(), m.ID.String(), strings.Join(m.PeerURLs, ","), urls.AtPeer()).Elsewhere()
		}
	}
	return hint.Text{}
}

func peerHint(err error) string {
	var remote *net.OpError
	switch {
	case errors.As(err, &remote) && remote.Op == "remote error":
		return "it refuses this machine's peer certificate: let the CA that the members trust for peers " +
			"(peer-trusted-ca-file) sign it"
	case strings.Contains(err.Error(), "x509"):
		return "this machine's peer CA (peer-trusted-ca-file) " +
			"must be the one that signed the members' certificates"
	}
	return "allow connections to the members' peer port (2380) on this machine, on theirs and between them"
}
