package pki

import (
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/certs"
)

// A Profile describes a certificate to request.
type Profile struct {
	// Old is the certificate to replace, or nil. Its subject is kept byte for byte, and so are its names.
	Old *x509.Certificate
	// CommonName is used if Old is nil.
	CommonName string
	// Hosts are further DNS names and IP addresses.
	Hosts []string
	// Server asks for both usages, because etcd is also a client of itself and of its peers. Otherwise the
	// certificate is for a client only.
	Server bool
}

var dnsName = regexp.MustCompile(`^(\*\.)?[\w-]+(\.[\w-]+)*$`)

// ParseHost returns a DNS name or an IP address as a certificate has it.
func ParseHost(host string) (string, error) {
	if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return ip.WithZone("").Unmap().String(), nil
	}
	if host = strings.TrimSuffix(host, "."); !dnsName.MatchString(host) {
		return "", fmt.Errorf("%q is neither a DNS name nor an IP address", host)
	}
	return host, nil
}

// Request returns a signing request for a key.
func (p Profile) Request(key crypto.Signer) (*x509.CertificateRequest, error) {
	model := x509.Certificate{Subject: pkix.Name{CommonName: p.CommonName}}
	if p.Old != nil {
		model = *p.Old
	}
	model.Extensions = usageExtensions(key.Public(), usages{server: p.Server, client: true})
	leaf := certs.LeafOf(&model)
	for _, host := range p.Hosts {
		host, err := ParseHost(host)
		if err != nil {
			return nil, err
		}
		if !hasHost(leaf.Hosts, host) {
			leaf.Hosts = append(leaf.Hosts, host)
		}
	}
	text, err := leaf.Request(key)
	if err != nil {
		return nil, err
	}
	return ParseRequest(text)
}

func hasHost(hosts []string, host string) bool {
	return slices.ContainsFunc(hosts, func(h string) bool { return strings.EqualFold(h, host) })
}

// HostsOf returns the DNS names and IP addresses of a certificate.
func HostsOf(cert *x509.Certificate) []string { return certs.LeafOf(cert).Hosts }

var (
	oidKeyUsage         = asn1.ObjectIdentifier{2, 5, 29, 15}
	oidBasicConstraints = asn1.ObjectIdentifier{2, 5, 29, 19}
	oidAuthorityKeyID   = asn1.ObjectIdentifier{2, 5, 29, 35}
	oidExtKeyUsage      = asn1.ObjectIdentifier{2, 5, 29, 37}
	oidServerAuth       = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 3, 1}
	oidClientAuth       = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 3, 2}
)

type usages struct{ server, client bool }

// usageExtensions encodes the usages, for which a request has no fields.
func usageExtensions(key crypto.PublicKey, u usages) []pkix.Extension {
	bits := asn1.BitString{Bytes: []byte{0x80}, BitLength: 1} // digitalSignature
	if _, ok := key.(*rsa.PublicKey); ok {
		bits = asn1.BitString{Bytes: []byte{0xa0}, BitLength: 3} // and keyEncipherment
	}
	var purposes []asn1.ObjectIdentifier
	if u.server {
		purposes = append(purposes, oidServerAuth)
	}
	if u.client {
		purposes = append(purposes, oidClientAuth)
	}
	basic, _ := asn1.Marshal(bits) // constants cannot fail
	extended, _ := asn1.Marshal(purposes)
	return []pkix.Extension{
		{Id: oidKeyUsage, Critical: true, Value: basic}, {Id: oidExtKeyUsage, Value: extended},
	}
}

// hasExtension reports whether a request has an extension, and decodes it into v.
func hasExtension(csr *x509.CertificateRequest, id asn1.ObjectIdentifier, v any) bool {
	for _, e := range csr.Extensions {
		if e.Id.Equal(id) {
			_, err := asn1.Unmarshal(e.Value, v)
			return err == nil
		}
	}
	return false
}

// usagesOf returns the usages that a request asks for. One that asks for neither, like cfssl's, is a
// client's, and also a server's if it names a host.
func usagesOf(csr *x509.CertificateRequest) usages {
	var purposes []asn1.ObjectIdentifier
	hasExtension(csr, oidExtKeyUsage, &purposes)
	u := usages{
		server: slices.ContainsFunc(purposes, oidServerAuth.Equal),
		client: slices.ContainsFunc(purposes, oidClientAuth.Equal),
	}
	if u.server || u.client {
		return u
	}
	return usages{server: len(csr.DNSNames)+len(csr.IPAddresses) > 0, client: true}
}

// requestedLeaf takes the key, the subject and the names from a request, and none of its other extensions.
func requestedLeaf(csr *x509.CertificateRequest) certs.Leaf {
	return certs.LeafOf(&x509.Certificate{
		PublicKey: csr.PublicKey, Subject: csr.Subject, RawSubject: csr.RawSubject,
		DNSNames: csr.DNSNames, IPAddresses: csr.IPAddresses, URIs: csr.URIs,
		EmailAddresses: csr.EmailAddresses, Extensions: usageExtensions(csr.PublicKey, usagesOf(csr)),
	})
}

// CheckAnswer returns an error unless chain, leaf first, has all that a request asked for: key, common name,
// hosts and usages. The chain must be valid now, and lead to one of the anchors.
func CheckAnswer(csr *x509.CertificateRequest, chain, anchors []*x509.Certificate, now time.Time) error {
	if len(chain) == 0 {
		return errors.New("answer has no certificate")
	}
	leaf, name := chain[0], chain[0].Subject.CommonName
	missing := slices.DeleteFunc(requestedLeaf(csr).Hosts,
		func(host string) bool { return hasHost(HostsOf(leaf), host) })
	switch {
	case !HasKey(leaf, csr.PublicKey):
		return fmt.Errorf("certificate %q is for another key than the request", name)
	case name != csr.Subject.CommonName:
		return fmt.Errorf("certificate has the common name %q, want %q", name, csr.Subject.CommonName)
	case leaf.IsCA:
		return fmt.Errorf("certificate %q is a CA", name)
	case len(missing) > 0:
		return fmt.Errorf("certificate %q is not valid for %s", name, strings.Join(missing, ", "))
	}
	if err := checkDates(leaf, now); err != nil {
		return fmt.Errorf("certificate %w", err)
	}
	if err := verifyChain(chain, anchors, now, x509.ExtKeyUsageAny); err != nil {
		return fmt.Errorf("certificate %q from CA %q is not trusted: %w", name, leaf.Issuer.CommonName, err)
	}
	if usagesOf(csr).client && verifyChain(chain, anchors, now, x509.ExtKeyUsageClientAuth) != nil {
		return fmt.Errorf("certificate %q or its CA lacks the usage clientAuth", name)
	}
	if usagesOf(csr).server && verifyChain(chain, anchors, now, x509.ExtKeyUsageServerAuth) != nil {
		return fmt.Errorf("certificate %q or its CA lacks the usage serverAuth", name)
	}
	return nil
}

func checkDates(cert *x509.Certificate, now time.Time) error {
	const layout = "2006-01-02 15:04 MST"
	switch name := cert.Subject.CommonName; {
	case now.Before(cert.NotBefore):
		return fmt.Errorf("%q is not valid before %s", name, cert.NotBefore.UTC().Format(layout))
	case !now.Before(cert.NotAfter):
		return fmt.Errorf("%q expired on %s", name, cert.NotAfter.UTC().Format(layout))
	}
	return nil
}

func verifyChain(chain, anchors []*x509.Certificate, now time.Time, usage x509.ExtKeyUsage) error {
	_, err := certs.Verify(chain, Pool(anchors...), now, usage)
	return err
}

// Pool returns a pool of certificates. It is never nil, which would mean the system's CAs.
func Pool(roots ...*x509.Certificate) *x509.CertPool { return certs.Pool(roots...) }
