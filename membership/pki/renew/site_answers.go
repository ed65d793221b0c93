package renew

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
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

// An answer is a certificate that may replace one of this machine.
type answer struct {
	file  string
	chain []*x509.Certificate
	key   crypto.Signer
	tag   string // under which the key is staged
}

// Answers are the certificates in files that came from a CA.
type Answers struct {
	// CAs complete chains and renew expired CAs. They are never trusted for being here.
	CAs    []*x509.Certificate
	leaves []answer
	dirs   []string
}

const answerHint = "pass the certificates that answer `steward tls csr`, or the directory of " +
	"`steward tls issue --out`"

// ReadAnswers reads certificates in PEM or DER from files and directories. In a directory, it skips files
// without a certificate, unless their names end with .crt.
func ReadAnswers(paths []string) (*Answers, error) {
	a := &Answers{}
	for _, path := range paths {
		names, err := rootdir.Names(path)
		if err != nil {
			err = a.readAnswer(path)
		} else {
			a.dirs = append(a.dirs, path)
		}
		for _, name := range names {
			if bad := a.readAnswer(filepath.Join(path, name)); filepath.Ext(name) == ".crt" {
				err = cmp.Or(err, bad)
			}
		}
		if err != nil {
			return nil, fail.New(fail.Usage, err, answerHint)
		}
	}
	return a, nil
}

func (a *Answers) readAnswer(file string) error {
	all, err := readPEMOrDER(file)
	for _, c := range all {
		if c.IsCA {
			a.CAs = append(a.CAs, c)
		}
		// A CA for a requested key is an answer too, which the check refuses by name.
		a.leaves = append(a.leaves, answer{file: file, chain: []*x509.Certificate{c}})
	}
	return err
}

func readPEMOrDER(file string) ([]*x509.Certificate, error) {
	text, err := rootdir.ReadNamed(file, rootdir.MaxPEM)
	if err != nil {
		return nil, err
	}
	all, _ := x509.ParseCertificates(text)
	if len(all) == 0 {
		if all, err = pki.ParseCertificates(text); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return all, nil
}

// completeChain appends the intermediates above a leaf, in the order that etcd needs.
func completeChain(leaf *x509.Certificate, cas []*x509.Certificate) []*x509.Certificate {
	for chain := []*x509.Certificate{leaf}; ; {
		i := slices.IndexFunc(cas, func(ca *x509.Certificate) bool {
			return pki.SignedBy(chain[len(chain)-1], ca) && !pki.SignedBy(ca, ca) && isCurrent(ca) &&
				!slices.ContainsFunc(chain, ca.Equal)
		})
		if i < 0 {
			return chain
		}
		chain = append(chain, cas[i])
	}
}

// errNoAnswer is returned if no certificate is meant for this machine.
var errNoAnswer = errors.New("no certificate matches the key of a request from this machine")

// Take prepares the replacement of every pair of the roles that has an answer. A bundle that does not exist
// is created from trusted, or from the files of `steward tls issue --out`.
func (s *Site) Take(ctx context.Context, a *Answers, roles []string, trusted []*x509.Certificate) error {
	pairs, err := s.pairsOf(roles)
	if err != nil {
		return err
	}
	var unanswered []string
	for _, p := range pairs {
		s.createBundle(p.CA, trusted)
		next, err := s.issuedFor(p, a)
		if next == nil && err == nil {
			next, err = s.answerFor(p, a)
		}
		switch {
		case err != nil:
		case next == nil:
			unanswered = append(unanswered, p.Cert)
		case p.present == nil || !next.chain[0].Equal(p.present[0]):
			err = s.prepareSwap(ctx, p, next, slices.Concat(trusted, pki.AnchorsOf(p.present, a.CAs)))
		}
		if err != nil {
			return err
		}
	}
	if len(unanswered) == len(pairs) {
		return fail.Refused(errNoAnswer, answerHint)
	}
	for _, file := range unanswered {
		term.Warn(s.say, "no answer for %s", file)
	}
	return nil
}

func (s *Site) createBundle(file string, certs []*x509.Certificate) {
	if file != "" && s.bundles[file] == nil && len(certs) > 0 {
		s.bundles[file], s.changedBundles = certs, append(s.changedBundles, file)
	}
}

// answerFor returns the certificate for a pair's staged key, or the one that is installed already, or nil.
func (s *Site) answerFor(p *pair, a *Answers) (*answer, error) {
	key, err := certfile.Staged(s.machine, p.Pair, p.requestTag())
	found := slices.DeleteFunc(slices.Clone(a.leaves), func(one answer) bool {
		return (key == nil || !pki.HasKey(one.chain[0], key.Public())) &&
			(p.present == nil || !one.chain[0].Equal(p.present[0]))
	})
	if len(found) == 0 {
		return nil, err
	}
	// Pairs can share a key, and a request can have been answered twice.
	named := func(one answer) int { return strings.Count(filepath.Base(one.file), s.requestName(p)+".") }
	best := slices.MaxFunc(found, func(x, y answer) int {
		return cmp.Or(named(x)-named(y), x.chain[0].NotBefore.Compare(y.chain[0].NotBefore))
	})
	best.chain = completeChain(best.chain[0], slices.Concat(a.CAs, p.present))
	best.key, best.tag = key, p.requestTag()
	return &best, err
}

// issuedFor returns the certificate and the key that `steward tls issue --out` wrote for a pair, or nil.
func (s *Site) issuedFor(p *pair, a *Answers) (*answer, error) {
	member := s.machine.Hostname
	if s.etcd != nil && !s.etcd.Bare() {
		member = s.etcd.Member()
	}
	role := p.Roles[0]
	if p.Has(certfile.Peer) {
		role = certfile.Peer
	}
	places := []conf.CertFiles{{Cert: p.Cert, Key: p.Key, CA: p.CA}}
	for _, c := range slices.Concat(conf.CertConventions(member), conf.CertConventions(s.machine.Hostname)) {
		places = append(places, filesOf(c, role))
	}
	for _, dir := range a.dirs {
		for _, root := range []string{filepath.Join(dir, member), dir} {
			for _, f := range places {
				if _, err := os.Stat(root + f.Key); f.Key != "" && err == nil {
					trusted, _ := readPEMOrDER(root + f.CA)
					s.createBundle(p.CA, trusted)
					return readIssued(filepath.Join(root, f.Cert), filepath.Join(root, f.Key))
				}
			}
		}
	}
	return nil, nil
}

func readIssued(cert, key string) (*answer, error) {
	chain, errChain := readPEMOrDER(cert)
	loaded, err := rootdir.KeyPair(cert, key)
	if err = cmp.Or(err, errChain); err != nil {
		return nil, fail.Refused(fmt.Errorf("%s: %w", cert, err), answerHint)
	}
	return &answer{cert, chain, loaded.PrivateKey.(crypto.Signer), "install-" + fingerprint(chain[0])}, nil
}
