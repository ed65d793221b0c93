package kit

import (
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/certs"
)

// RenewOptions say which certificates a machine needs, and what can provide them.
type RenewOptions struct {
	Now time.Time
	// Rename returns the names that a certificate needs on the new machine; nil keeps them.
	Rename func(certs.Leaf) certs.Leaf
	// PEM has private keys of authorities, and certificates that were signed elsewhere. The keys do not
	// become part of the kit.
	PEM []byte
}

// A Renewal is a certificate that has expired, or lacks a name.
type Renewal struct {
	Path       string   `json:"path"`
	CommonName string   `json:"common_name"`
	Hosts      []string `json:"hosts,omitempty"`
	// Authority is the file with its issuer; "" if the kit has none that is valid.
	Authority string `json:"authority,omitempty"`
	// Request is the file with a signing request; "" if the certificate was replaced.
	Request string `json:"request,omitempty"`
}

// RequestDir is where Renew puts signing requests.
const RequestDir = "/etc/kubernetes/steward-requests"

var (
	certificateBlock = regexp.MustCompile(`-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?`)
	// embeddedPEM matches "-----BEGIN" in base64, as in the fields of a kubeconfig.
	embeddedPEM = regexp.MustCompile(`\bLS0tLS1CRUdJT[A-Za-z0-9+/]+=*`)
)

// Renew replaces the leaf certificates that have expired or need other names, also those in kubeconfigs.
// Without the key of the authority, it adds a signing request to the kit instead. The leaves keep their keys,
// which can have other uses: RKE1 signs service account tokens with that of the API server.
func (k *Kit) Renew(o RenewOptions) ([]Renewal, error) {
	r := &renewer{RenewOptions: o, keys: map[string]crypto.Signer{}, signed: Certificates(o.PEM)}
	for _, e := range k.Entries {
		r.learnPEM(e.Path, e.Data)
	}
	for _, e := range k.Entries {
		for _, field := range embeddedPEM.FindAll(e.Data, maxBlocks) {
			text, _ := base64.StdEncoding.AppendDecode(nil, field)
			r.learnPEM("", text)
		}
	}
	r.learnPEM("", o.PEM)
	for i := range k.Entries {
		e := &k.Entries[i]
		e.Data = embeddedPEM.ReplaceAllFunc(r.renewPEM(e.Path, e.Data), func(field []byte) []byte {
			text, err := base64.StdEncoding.AppendDecode(nil, field)
			if err != nil {
				return field
			}
			return base64.StdEncoding.AppendEncode(nil, r.renewPEM(e.Path, text))
		})
	}
	k.Entries = append(r.requests, k.Entries...) // they replace older ones of the same name
	slices.SortStableFunc(k.Entries, func(a, b Entry) int { return strings.Compare(a.Path, b.Path) })
	k.Entries = slices.CompactFunc(k.Entries, func(a, b Entry) bool { return a.Path == b.Path })
	return r.renewals, r.err
}

// RenewAndCheck is Renew, followed by Check. A certificate that could not be replaced is a problem.
func (k *Kit) RenewAndCheck(o RenewOptions) ([]Renewal, []Problem, error) {
	renewals, err := k.Renew(o)
	problems := k.Check(o.Now)
	for _, r := range renewals {
		reported := slices.ContainsFunc(problems, func(p Problem) bool { return p.Path == r.Path })
		if r.Request != "" && !reported {
			problems = append(problems, Problem{r.Path, "not valid on the new machine", r.Hosts})
		}
	}
	return renewals, problems, err
}

type renewer struct {
	RenewOptions
	keys        map[string]crypto.Signer // by public key
	authorities []authority              // that have not expired
	signed      []*x509.Certificate

	renewals []Renewal
	requests []Entry
	err      error
}

type authority struct {
	file string
	cert *x509.Certificate
}

func (r *renewer) learnPEM(file string, text []byte) {
	for _, cert := range Certificates(text) {
		if cert.IsCA && r.Now.Before(cert.NotAfter) {
			r.authorities = append(r.authorities, authority{file, cert})
		}
	}
	eachBlock(text, func(b *pem.Block) {
		if key := certs.PrivateKey(b); key != nil {
			if der, err := x509.MarshalPKIXPublicKey(key.Public()); err == nil {
				r.keys[string(der)] = key
			}
		}
	})
}

// renewPEM replaces the first certificate of a text, which is the one that a program presents. A certificate
// without its key belongs to another machine.
func (r *renewer) renewPEM(file string, text []byte) []byte {
	at := certificateBlock.FindIndex(text)
	if at == nil {
		return text
	}
	parsed := Certificates(text[at[0]:at[1]])
	if len(parsed) == 0 || parsed[0].IsCA || r.keyOf(parsed[0]) == nil {
		return text
	}
	leaf := certs.LeafOf(parsed[0])
	if r.Rename != nil {
		leaf = r.Rename(leaf)
	}
	if leaf.SatisfiedBy(leaf.Old, r.Now) {
		return text
	}
	by := r.issuerOf(leaf.Old)
	renewal := Renewal{Path: file, CommonName: leaf.CommonName, Hosts: leaf.Hosts, Authority: by.file}
	cert, err := r.successorOf(leaf, by.cert)
	if cert != nil {
		block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
		text = slices.Concat(text[:at[0]], block, text[at[1]:])
	} else if err == nil {
		renewal.Request, err = r.addRequest(leaf)
	}
	if err != nil {
		r.err = errors.Join(r.err, fmt.Errorf("%s: %w", file, err))
	}
	r.renewals = append(r.renewals, renewal)
	return text
}

func (r *renewer) keyOf(cert *x509.Certificate) crypto.Signer {
	return r.keys[string(cert.RawSubjectPublicKeyInfo)]
}

// issuerOf returns the authority that has signed a certificate. Its name alone does not count: any user could
// otherwise have a forged certificate signed.
func (r *renewer) issuerOf(cert *x509.Certificate) authority {
	for _, a := range r.authorities {
		if slices.Equal(cert.RawIssuer, a.cert.RawSubject) && cert.CheckSignatureFrom(a.cert) == nil {
			return a
		}
	}
	return authority{}
}

// successorOf returns a certificate that was signed elsewhere, or issues one; nil if neither is possible.
func (r *renewer) successorOf(leaf certs.Leaf, ca *x509.Certificate) (*x509.Certificate, error) {
	for _, cert := range r.signed {
		if leaf.SatisfiedBy(cert, r.Now) && (ca == nil || cert.CheckSignatureFrom(ca) == nil) {
			return cert, nil
		}
	}
	if ca == nil || r.keyOf(ca) == nil {
		return nil, nil
	}
	return leaf.Issue(ca, r.keyOf(ca), r.Now)
}

func (r *renewer) addRequest(leaf certs.Leaf) (string, error) {
	text, err := leaf.Request(r.keyOf(leaf.Old))
	name := fmt.Sprintf("%s/%d.csr", RequestDir, len(r.requests)+1)
	r.requests = append(r.requests, Entry{Path: name, Mode: 0o644, Owner: "root", Group: "root", Data: text})
	return name, err
}
