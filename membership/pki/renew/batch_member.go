package renew

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

var rotateHint = hint.F("pass the cluster's CA with --ca; to change to another CA, use `{steward tls rotate ca}`")

// A MemberTarget says where the files of a member go: below Dir/MEMBER, at the paths of its machine.
type MemberTarget struct {
	Dir string
	// Layout is the name of a [conf.CertConvention].
	Layout string
	// Node is the machine's name in kubespray's file names; "" infers it.
	Node string
}

// Member adds the certificates of a member's machine. A member that is not in the live list needs Hosts.
func (b *Batch) Member(ctx context.Context, name string, to MemberTarget) error {
	profiles, keyType, err := b.memberProfiles(ctx, name)
	if err != nil {
		return err
	}
	server, peer := profiles[certfile.Server], profiles[certfile.Peer]
	c, err := to.convention(name, cmp.Or(server.Old, peer.Old))
	if err != nil {
		return err
	}
	if c.Server == c.Peer && b.wantsRole(certfile.Peer) {
		if server.Old != nil {
			peer.Hosts = append(pki.HostsOf(server.Old), peer.Hosts...)
		}
		peer.Old = cmp.Or(peer.Old, server.Old)
		server = peer
	}
	var last conf.CertFiles
	for _, one := range []struct {
		role    certfile.Role
		files   conf.CertFiles
		profile pki.Profile
	}{
		{certfile.Server, c.Server, server},
		{certfile.Peer, c.Peer, peer},
		{certfile.Admin, c.Admin, pki.Profile{CommonName: certfile.Admin.CommonName()}},
		{certfile.APIServer, c.APIServer, pki.Profile{CommonName: certfile.APIServer.CommonName()}},
	} {
		if !b.wantsRole(one.role) || one.files == last {
			continue
		}
		t := keyType
		if one.profile.Old != nil {
			t = pki.KeyTypeOf(one.profile.Old.PublicKey)
		}
		pair, err := b.newCredential(one.profile, cmp.Or(b.KeyType, t))
		if err != nil {
			return err
		}
		last = one.files
		b.addFiles(filepath.Join(to.Dir, name), one.files, pair, b.CA.Anchor())
	}
	return nil
}

func (t MemberTarget) convention(member string, old *x509.Certificate) (c conf.CertConvention, err error) {
	node := member
	if old != nil && strings.HasPrefix(old.Subject.CommonName, "etcd-member-") { // kubespray's
		node = strings.TrimPrefix(old.Subject.CommonName, "etcd-member-")
	}
	node = cmp.Or(t.Node, node)
	for _, name := range []string{member, node} {
		if !fileName.MatchString(name) {
			return c, fail.Refused(fmt.Errorf("%q cannot be part of a file name", name),
				hint.F("run `{steward tls issue}` on the member's machine").Elsewhere())
		}
	}
	var known []string
	for _, c := range conf.CertConventions(node) {
		if known = append(known, c.Name); c.Name == t.Layout {
			return c, nil
		}
	}
	return c, fail.New(fail.Usage, fmt.Errorf("unknown layout %q", t.Layout),
		"use one of "+strings.Join(known, ", "))
}

// memberProfiles returns the profiles of a member as a server and as a peer, and the cluster's key type.
func (b *Batch) memberProfiles(ctx context.Context, name string,
) (profiles map[certfile.Role]pki.Profile, t pki.KeyType, err error) {
	members := b.view.Agreed().Members
	hosts := slices.Concat(b.Hosts, []string{"localhost", "127.0.0.1", "::1"})
	i := slices.IndexFunc(members, func(m probe.Member) bool { return m.Name == name })
	switch {
	case i >= 0 && b.CommonName != nil:
		return nil, "", fail.New(fail.Usage, fmt.Errorf("member %s exists, and keeps its common name", name),
			"omit --common-name")
	case i >= 0:
		members = members[i : i+1]
		hosts = append(certfile.HostsOf(slices.Concat(members[0].PeerURLs, members[0].ClientURLs)), hosts...)
	case len(b.Hosts) == 0:
		return nil, "", fail.New(fail.Usage, fmt.Errorf("member %q is not in the live member list", name),
			"name the cluster with --endpoints URL, or a future member's addresses with --host ADDRESS")
	}
	urls := map[certfile.Role][]string{}
	for _, m := range members {
		urls[certfile.Server] = append(urls[certfile.Server], m.ClientURLs...)
		if probe.Misled(m, b.view.Agreed().Members) {
			urls[certfile.Server] = []string{m.AtPeer()}
		}
		urls[certfile.Peer] = append(urls[certfile.Peer], m.PeerURLs...)
	}
	profiles = map[certfile.Role]pki.Profile{}
	for _, role := range []certfile.Role{certfile.Peer, certfile.Server} {
		if !b.wantsRole(role) {
			continue
		}
		p := pki.Profile{CommonName: b.commonNameOr(name), Hosts: hosts, Server: true}
		if p.Old, err = b.servedAt(ctx, urls[role]); err != nil {
			return nil, "", err
		}
		if p.Old != nil {
			t = pki.KeyTypeOf(p.Old.PublicKey)
		}
		if i < 0 {
			p.Old = nil // another member's
		}
		profiles[role] = p
	}
	return profiles, t, nil
}

// servedAt returns a certificate that is served at the URLs, or nil. The CA must have signed it: anybody on
// the network could otherwise choose the names of the new one.
func (b *Batch) servedAt(ctx context.Context, urls []string) (served *x509.Certificate, err error) {
	for _, h := range handshakes(ctx, urls, tls.Certificate{}) {
		switch {
		case len(h.shown) == 0:
			b.Warn("%s is unreachable, so its present certificate is unknown", h.url)
		case !b.CA.Issued(h.shown[0]):
			return nil, fail.Refused(fmt.Errorf("%s serves a certificate that CA %q has not issued", h.url,
				b.CA.Cert.Subject.CommonName), rotateHint)
		default:
			served = h.shown[0]
		}
	}
	return served, nil
}
