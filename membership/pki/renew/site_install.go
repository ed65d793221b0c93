package renew

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// prepareSwap checks an answer, and loads it as the pair's user.
func (s *Site) prepareSwap(ctx context.Context, p *pair, next *answer, trusted []*x509.Certificate) error {
	if err := s.checkAnswer(p, next, trusted); err != nil {
		return fmt.Errorf("%s: %w", next.file, err)
	}
	if err := s.provePair(p, slices.Concat(trusted, s.knownCAs())); err != nil {
		return err
	}
	if s.DryRun {
		p.next = next
		return certfile.CheckReplaceable(s.machine, p.Pair)
	}
	if err := certfile.Stage(s.machine, p.Pair, next.key, next.tag); err != nil {
		return err
	}
	p.next = next
	return certfile.CheckInstall(ctx, s.machine, p.Pair, next.chain, next.tag)
}

// verifiersOf returns the sets of CAs that must each accept the successor of a pair. Those that vouch for the
// present certificate are the only ones that every running process is known to have loaded.
func (s *Site) verifiersOf(p *pair, trusted []*x509.Certificate) (all [][]*x509.Certificate) {
	for _, file := range s.layout.Bundles() {
		if anchors := pki.AnchorsOf(p.present, s.bundles[file]); anchors != nil {
			all = append(all, anchors)
		}
	}
	switch {
	case all != nil:
		return all
	case s.bundles[p.CA] == nil || pki.AnchorsOf(p.present, trusted) != nil:
		return append(all, trusted)
	}
	return append(all, s.bundles[p.CA])
}

// checkAnswer demands the names that are in use. An external CA may refuse others, such as localhost.
func (s *Site) checkAnswer(p *pair, next *answer, trusted []*x509.Certificate) error {
	var advertised []string
	for role, flag := range map[certfile.Role]string{
		certfile.Server: "advertise-client-urls", certfile.Peer: "initial-advertise-peer-urls",
	} {
		if p.Has(role) && s.etcd != nil && !s.etcd.Bare() && (p.present == nil || s.AllowNewNames) {
			advertised = append(advertised, certfile.HostsOf(s.etcd.URLs(flag))...)
		}
	}
	leaf := next.chain[0]
	least := pki.Profile{
		CommonName: leaf.Subject.CommonName, Hosts: append(advertised, pki.HostsOf(leaf)...),
		Server: p.Has(certfile.Server) || p.Has(certfile.Peer),
	}
	for _, anchors := range s.verifiersOf(p, trusted) {
		advice := hint.Plain("have the CA sign the request again, with its names and usages")
		switch {
		case len(anchors) == 0:
			advice = hint.Plain("pass the CA's certificate with --ca FILE")
		case pki.AnchorsOf(next.chain, anchors) == nil:
			advice = hint.F("also pass the intermediates; to change to another CA, use `{steward tls rotate ca}`")
		case !slices.ContainsFunc(anchors, isCurrent):
			advice = hint.F("an expired CA must be renewed first: {steward tls recover --help}")
		case time.Now().Before(leaf.NotBefore):
			advice = hint.Plain("compare the clocks of this machine and the CA's")
		}
		err := next.checkProfile(least, anchors)
		if err == nil && p.present != nil && !s.AllowNewNames {
			advice = hint.Plain("if no etcd user and no client depends on the present names, add --allow-new-names")
			err = next.checkProfile(pki.Profile{Old: p.present[0]}, anchors)
		}
		if err != nil {
			return fail.Refused(err, advice)
		}
	}
	if least.Server && p.present != nil && s.etcd != nil && s.etcd.Value("cipher-suites") != "" &&
		leaf.PublicKeyAlgorithm != p.present[0].PublicKeyAlgorithm {
		return fail.Refused(fmt.Errorf("key is not %v, on which etcd's cipher suites may depend",
			p.present[0].PublicKeyAlgorithm), hint.F("{steward tls csr}"))
	}
	return nil
}

func (a *answer) checkProfile(p pki.Profile, anchors []*x509.Certificate) error {
	csr, err := p.Request(a.key)
	if err != nil {
		return err
	}
	return pki.CheckAnswer(csr, a.chain, anchors, time.Now())
}

// A FileChange is a file that is replaced or created.
type FileChange struct {
	File string `json:"file"`
	// Roles are empty for a trust bundle.
	Roles    []certfile.Role `json:"roles,omitempty"`
	Subject  string          `json:"subject"`
	NotAfter time.Time       `json:"not_after"`
	// Kept is the directory for the previous files.
	Kept string `json:"kept"`
}

// Changes returns the prepared changes in the order in which they are made.
func (s *Site) Changes() []FileChange {
	all := []FileChange{}
	for _, file := range s.changedBundles {
		kept := certfile.KeptDir(s.machine, file, s.bundleTag)
		ca := s.bundles[file][0]
		all = append(all, FileChange{file, nil, ca.Subject.String(), ca.NotAfter, kept})
	}
	for _, p := range s.pairs {
		if p.next != nil {
			kept := certfile.KeptDir(s.machine, p.Key, p.next.tag)
			leaf := p.next.chain[0]
			all = append(all, FileChange{p.Cert, p.Roles, leaf.Subject.String(), leaf.NotAfter, kept})
		}
	}
	return all
}

// CheckAccepted shows each prepared certificate to the running members, and refuses if one rejects it.
func (s *Site) CheckAccepted(ctx context.Context) error {
	s.askPeers(ctx)
	_, hasPeerClient := s.layout.Of(certfile.PeerClient)
	for _, p := range s.pairs {
		var urls []string
		for _, m := range s.members {
			for _, r := range p.Roles {
				switch {
				case p.next == nil, r == certfile.Server, r == certfile.Peer && hasPeerClient:
				case r == certfile.Peer, r == certfile.PeerClient:
					urls = append(urls, m.PeerURLs...)
				default:
					urls = append(urls, s.clientURL(m))
				}
			}
		}
		for _, g := range s.greetAll(ctx, urls, "/version", p) {
			if g.rejected {
				return fail.Refused(fmt.Errorf("etcd at %s rejects %s: %w", g.url, p.next.file, g.err),
					hint.F("on that member's machine: {steward doctor}").Elsewhere())
			}
		}
	}
	return ctx.Err()
}

// Install makes the prepared changes, and restarts stewardd if it has copies of older files.
func (s *Site) Install(ctx context.Context) error {
	for _, file := range s.changedBundles {
		if err := certfile.WriteBundle(s.machine, file, s.bundles[file], s.bundleTag); err != nil {
			return err
		}
	}
	for _, p := range s.pairs {
		err := certfile.Settle(s.machine, p.Pair)
		if err == nil && p.next != nil {
			err = certfile.Install(ctx, s.machine, p.Pair, p.next.chain, p.next.tag)
		}
		if err != nil {
			return err
		}
	}
	done, err := certfile.RefreshDaemon(ctx, s.machine, s.layout.Pairs, s.layout.Bundles()...)
	if err != nil {
		term.Warn(s.say, "%v", err) // etcd comes first
	} else if done {
		s.say("restarted stewardd, which has copies of its files")
	}
	return nil
}

// VerifyServed makes a new handshake with each port of this machine's etcd, and returns the URLs that serve
// the installed certificates. An etcd that is down is only a warning.
func (s *Site) VerifyServed(ctx context.Context) (verified []string, err error) {
	i := slices.IndexFunc(s.members, s.isOwn)
	if i < 0 || s.proposed {
		return nil, nil
	}
	own := s.members[i]
	for _, port := range []struct {
		url           string
		served, shown *pair
	}{
		{s.clientURL(own), s.firstPair(certfile.Server), s.clientPair()},
		{peerURL(own), s.firstPair(certfile.Peer), s.peerPair()},
	} {
		if port.served == nil {
			continue
		}
		switch g := s.greetURL(ctx, port.url, "/version", port.shown); {
		case g.served == nil:
			term.Warn(s.say, "no handshake with %s", port.url)
		case g.served[0].Equal(s.credentialOf(port.served).Leaf):
			verified = append(verified, port.url)
		default:
			return nil, fail.Hint(fmt.Errorf("%s is installed, but etcd at %s serves another certificate",
				port.served.Cert, port.url), hint.F("{steward tls check}"))
		}
	}
	return verified, ctx.Err()
}
