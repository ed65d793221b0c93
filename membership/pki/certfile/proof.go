package certfile

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
)

// A Proof is the state in which [Prove] found files that another user can replace.
type Proof struct {
	// Cert is the certificate whose subject can be copied, in DER; empty if there was none.
	Cert []byte
	// Held reports that a CA has signed it and that the key matched. Only then does the new key get the owner
	// and the mode of the present one.
	Held bool
}

// Prove returns the pair to pass to [Request] and [Install], which then refuse files that have changed.
//
// The owner of the directory could plant a forged certificate, or that of another holder, to get a key for
// its subject. So one of the CAs must have signed it, and the present key must match, unless a person has
// vouched for it or only root can change it.
func Prove(m *host.Machine, p Pair, cas []*x509.Certificate, vouched bool) (Pair, error) {
	if p.Proof = nil; isGuarded(m, p.Cert) && isGuarded(m, p.Key) {
		return p, nil
	}
	p.Proof = &Proof{}
	chain, err := ReadBundle(m, p.Cert)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	file, errLink := resolvePath(m, p.Key)
	if err = cmp.Or(errLink, fail.Refused(err, hint.F("{steward tls check}"))); err != nil {
		return p, err
	}
	p.Proof.Cert = chain[0].Raw
	fault := "its key does not match"
	if pki.AnchorsOf(chain, cas) == nil {
		fault = "the CA has not signed it"
	} else if key, err := rootdir.ReadResolved(m.Path(file), rootdir.MaxPEM, 0); err == nil {
		p.Proof.Held = isKeyOf(p.Proof.Cert, key)
	}
	if p.Proof.Held || vouched || isGuarded(m, p.Cert) {
		return p, nil
	}
	return p, fail.Refused(fmt.Errorf("%s claims the subject %q, but %s", p.Cert, chain[0].Subject, fault),
		"another user can replace the file; if its subject and names are right, add --trust-subject")
}

// isGuarded reports whether no other user can replace or create a file.
func isGuarded(m *host.Machine, file string) bool {
	_, err := rootdir.TrustedFile(m.Path(file))
	return err == nil || errors.Is(err, fs.ErrNotExist)
}

func isKeyOf(der, key []byte) bool {
	_, err := tls.X509KeyPair(pki.EncodeCertificates(&x509.Certificate{Raw: der}), key)
	return err == nil
}

// checkCertificate refuses another certificate than the proven one. present can be nil.
func (p Pair) checkCertificate(present *x509.Certificate) error {
	if p.Proof == nil || bytes.Equal(p.Proof.Cert, cmp.Or(present, &x509.Certificate{}).Raw) {
		return nil
	}
	return refuseChanged(p.Cert)
}

// checkKey refuses another key than the proven one.
func (p Pair) checkKey(present []byte) error {
	if p.Proof == nil || !p.Proof.Held || isKeyOf(p.Proof.Cert, present) {
		return nil
	}
	return refuseChanged(p.Key)
}

func refuseChanged(file string) error {
	return fail.Refused(fmt.Errorf("%s has changed since it was checked", file),
		"inspect the file and repeat the command; a plan must be rolled back first")
}

// keyAccess returns the present key, which can be nil, with the access that the key of a new leaf gets.
func (p Pair) keyAccess(present *content, leaf *x509.Certificate) (*content, error) {
	fresh := &content{uid: p.UID, gid: p.GID, mode: 0o600}
	switch present = cmp.Or(present, fresh); {
	case isKeyOf(leaf.Raw, present.data):
		return present, nil
	case p.Proof == nil || p.Proof.Held:
		return present, p.checkKey(present.data)
	}
	if label, ok := present.attributes[selinuxLabel]; ok {
		fresh.attributes = map[string][]byte{selinuxLabel: label}
	}
	return fresh, nil
}
