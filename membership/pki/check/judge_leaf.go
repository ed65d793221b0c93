package check

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
)

var nextEnable = hint.F("{steward tls enable}")

// reissue returns the step that replaces the role's certificate.
func (r Role) reissue() hint.Text {
	if r.Foreign {
		return nextForeign
	}
	return nextIssue
}

// vouch is reissue for a certificate that another user could have planted.
func (r Role) vouch() hint.Text {
	if r.Foreign {
		return nextForeign
	}
	return hint.F("if its subject is right: {steward tls issue --trust-subject}")
}

func (j *judge) judgePair() {
	if j.Kind == AutoTLS {
		j.notef(Warning, "auto-tls", nextEnable,
			"%s uses auto-TLS, which authenticates no connection and is never renewed", j.Holder)
	}
	if j.File.Path == "" || j.Key.Path == "" && j.Kind == Server {
		j.failf("unset", hint.F("set both files; {steward config show}"),
			"%s needs a certificate and a key for %s",
			j.Holder, j.URL)
		return
	}
	chain := j.loadChain()
	if len(chain) > 0 {
		j.judgeKey(chain)
	}
	for _, p := range j.Probes {
		if j.File.Hidden && j.Kind != Client && len(p.Served) > 0 {
			chain = p.Served
		}
	}
	if len(chain) > 0 {
		j.judgeLeaf(chain)
		j.judgeLoaded()
	}
	for _, p := range j.Probes {
		if j.Kind == Client {
			j.judgeAcceptance(p)
		} else {
			j.judgeListener(p, chain)
		}
	}
}

func (j *judge) judgeLeaf(chain []*x509.Certificate) {
	leaf := chain[0]
	j.dependOn(leaf)
	if usage, name := j.Kind.extendedUsage(); !allows(leaf, usage) {
		j.failf("usage", j.reissue(), "certificate %q lacks the extended key usage %s", nameOf(leaf), name)
	}
	for _, v := range j.Verifiers {
		j.judgeChain(chain, v)
		j.judgeNames(leaf, v)
		j.judgeRevocation(chain, v)
	}
	if len(j.Verifiers) == 0 {
		j.dependOn(tracePath(chain, nil, j.now)...)
	}
	j.judgeStrength(leaf)
}

func (k Kind) extendedUsage() (usage x509.ExtKeyUsage, name string) {
	switch k {
	case Server, Endpoint:
		return x509.ExtKeyUsageServerAuth, "serverAuth"
	case Client:
		return x509.ExtKeyUsageClientAuth, "clientAuth"
	}
	return x509.ExtKeyUsageAny, ""
}

// allows reports whether a certificate can be used in a way. One that lists no usage allows all.
func allows(c *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return usage == x509.ExtKeyUsageAny || len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) == 0 ||
		slices.Contains(c.ExtKeyUsage, usage) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

func namesOf(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

func (j *judge) judgeNames(leaf *x509.Certificate, v Verifier) {
	name, has := nameOf(leaf), cmp.Or(strings.Join(namesOf(leaf), ", "), "none")
	validFor := func(host string) bool { return leaf.VerifyHostname(host) == nil }
	for _, host := range v.Hosts {
		switch {
		case validFor(host):
		case slices.Contains(leaf.DNSNames, host), slices.Contains(leaf.DNSNames, "["+host+"]"):
			j.failf("name", j.reissue(), "certificate %q has %s as a DNS name, not as an IP address", name,
				host)
		default:
			j.failf("name", j.reissue(), "certificate %q is not valid for %s (SANs: %s)", name, host, has)
		}
	}
	for _, s := range v.Sources {
		if !s.matchesPeer(leaf) {
			j.failf("source", j.reissue(), "certificate %q lacks the source address %s, which peers check "+
				"(SANs: %s)", name, s.IP, has)
		}
	}
	const widen = "extend that setting on every member, or replace the certificate"
	switch {
	case j.Gateway && len(v.AllowedCNs)+len(v.AllowedHosts) > 0:
		// The gateway applies the list to the verified chains of its server, and verifies none.
		j.failf("not-allowed", hint.Plain("ignore this if no client needs the gateway; otherwise remove that list"),
			"etcd's HTTP gateway does not work with an allowed-hostname or allowed-cn for clients")
	case len(v.AllowedCNs) > 0 && !slices.Contains(v.AllowedCNs, leaf.Subject.CommonName):
		j.failf("not-allowed", hint.Plain(widen), "common name %q is not in etcd's allowed-cn (%s)",
			leaf.Subject.CommonName, strings.Join(v.AllowedCNs, ", "))
	case len(v.AllowedHosts) > 0 && !slices.ContainsFunc(v.AllowedHosts, validFor):
		j.failf("not-allowed", hint.Plain(widen), "certificate %q has no SAN in etcd's allowed-hostname (%s)", name,
			strings.Join(v.AllowedHosts, ", "))
	}
}

// matchesPeer reports whether etcd accepts a peer's certificate from this address. It accepts any without
// SANs, and compares wildcards by their suffix alone.
func (s Source) matchesPeer(c *x509.Certificate) bool {
	for _, san := range c.DNSNames {
		for _, name := range s.Names {
			if san == name || strings.HasPrefix(san, "*.") && strings.HasSuffix(name, san[1:]) {
				return true
			}
		}
	}
	return len(namesOf(c)) == 0 || c.VerifyHostname(s.IP) == nil
}

// strengthOf describes a certificate's key. The level is Critical if Go's TLS refuses it.
func strengthOf(c *x509.Certificate) (name string, l Level) {
	switch key := c.PublicKey.(type) {
	case *rsa.PublicKey:
		if bits := key.N.BitLen(); bits < 1024 || bits > 8192 {
			l = Critical
		} else if bits < 2048 {
			l = Warning
		}
		return fmt.Sprintf("RSA-%d", key.N.BitLen()), l
	case *ecdsa.PublicKey:
		if key.Params().BitSize < 256 {
			l = Critical
		}
		return key.Params().Name, l
	}
	return c.PublicKeyAlgorithm.String(), Info
}

func (j *judge) judgeStrength(leaf *x509.Certificate) {
	const next = "replace it with a certificate for a P-256 or RSA-2048 key, signed with SHA-256"
	for _, c := range j.result.Chain {
		if key, l := strengthOf(c); l == Critical && c == leaf {
			j.failf("weak", hint.Plain(next), "certificate %q has a key that TLS refuses: %s", nameOf(c), key)
		} else if l > Info {
			j.notef(Warning, "weak", hint.Plain(next), "certificate %q has a weak key: %s", nameOf(c), key)
		}
	}
	if a := leaf.SignatureAlgorithm; a == x509.SHA1WithRSA || a == x509.ECDSAWithSHA1 ||
		a == x509.MD5WithRSA {
		j.notef(Warning, "weak", hint.Plain(next), "certificate %q has an insecure signature: %s", nameOf(leaf), a)
	}
	family := "ECDSA"
	if leaf.PublicKeyAlgorithm == x509.RSA {
		family = "RSA"
	}
	if len(j.Ciphers) > 0 && !strings.Contains(strings.Join(j.Ciphers, ","), "_"+family+"_") {
		j.notef(Warning, "ciphers", hint.F("add TLS_ECDHE_%s_WITH_AES_128_GCM_SHA256 to cipher-suites", family),
			"cipher-suites has no suite for the %s key of %q: TLS 1.2 clients fail", family, nameOf(leaf))
	}
}
