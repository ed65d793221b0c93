package renew

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// A RequestFile is a file with a signing request.
type RequestFile struct {
	File    string   `json:"file"`
	Cert    string   `json:"cert"` // that the answer replaces
	Subject string   `json:"subject"`
	Hosts   []string `json:"hosts,omitempty"`
}

// requestName is unique in a cluster, so that the requests of all machines can share a directory.
func (s *Site) requestName(p *pair) string {
	name := s.machine.Hostname
	if len(s.machine.Etcds) > 1 {
		name += "-" + s.etcd.Name
	}
	return name + "-" + string(p.Roles[0])
}

func (s *Site) requestFor(p *pair, hosts []string, cas []*x509.Certificate,
) (*x509.CertificateRequest, crypto.Signer, error) {
	if err := s.provePair(p, cas); err != nil {
		return nil, nil, err
	}
	var peers []string
	for _, m := range s.members {
		peers = append(peers, m.PeerURLs...)
	}
	hosts = slices.Concat(hosts, certfile.Hosts(s.machine, s.etcd, peers))
	if s.DryRun {
		return s.requestInMemory(p, hosts)
	}
	csr, err := certfile.Request(s.machine, s.etcd, p.Pair, hosts, p.requestTag())
	if err != nil {
		return nil, nil, err
	}
	key, err := certfile.Staged(s.machine, p.Pair, p.requestTag())
	if key == nil {
		return nil, nil, errors.Join(fmt.Errorf("staged key of %s not found", p.Cert), err)
	}
	return csr, key, nil
}

func (s *Site) requestInMemory(p *pair, hosts []string) (*x509.CertificateRequest, crypto.Signer, error) {
	profile, err := certfile.ProfileOf(s.machine, s.etcd, p.Pair, hosts)
	if err != nil {
		return nil, nil, err
	}
	var kind pki.KeyType
	if profile.Old != nil {
		kind = pki.KeyTypeOf(profile.Old.PublicKey)
	}
	key, err := pki.NewKey(kind)
	if err != nil {
		return nil, nil, err
	}
	csr, err := profile.Request(key)
	return csr, key, err
}

// WriteRequests stages a key for each pair of the roles, and writes its request to a directory. hosts are
// further names of the member.
func (s *Site) WriteRequests(ctx context.Context, dir string, roles, hosts []string) ([]RequestFile, error) {
	pairs, err := s.pairsOf(roles)
	if err != nil {
		return nil, err
	}
	if _, member := s.layout.Of(certfile.Peer); member && len(hosts) == 0 &&
		(s.etcd == nil || s.etcd.Bare()) {
		return nil, fail.New(fail.Usage, errors.New("this machine has no configured etcd"),
			"on the machine of a future member, pass --host ADDRESS")
	}
	s.askPeers(ctx) // for the live member list
	var all []RequestFile
	var files []pki.File
	for _, p := range pairs {
		csr, _, err := s.requestFor(p, hosts, s.knownCAs())
		if err != nil {
			return nil, err
		}
		file := filepath.Join(dir, s.requestName(p)+".csr")
		names := pki.HostsOf(&x509.Certificate{DNSNames: csr.DNSNames, IPAddresses: csr.IPAddresses})
		all = append(all, RequestFile{File: file, Cert: p.Cert, Subject: csr.Subject.String(), Hosts: names})
		text, _ := rootdir.ReadNamed(file, rootdir.MaxPEM)
		if earlier, err := pki.ParseRequest(text); err != nil {
			files = append(files, pki.File{Path: file, Data: pki.EncodeRequest(csr)})
		} else if !bytes.Equal(earlier.RawTBSCertificateRequest, csr.RawTBSCertificateRequest) {
			return nil, fail.Refused(fmt.Errorf("%s has another request", file),
				hint.F("name a new directory: {steward tls csr DIR}"))
		}
	}
	return all, pki.WriteFiles(files...)
}
