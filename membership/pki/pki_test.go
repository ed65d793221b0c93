package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/fail"
)

type certList = []*x509.Certificate

const day = 24 * time.Hour

var now = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func serverRequest() *x509.CertificateRequest {
	p := Profile{CommonName: "m1", Hosts: []string{"m1.example", "10.0.0.1"}, Server: true}
	return must(p.Request(must(NewKey(""))))
}

// foreignCA returns a CA as another tool makes it: a root if parent is nil.
func foreignCA(name string, parent *Authority, validity time.Duration, domains ...string) *Authority {
	a := &Authority{Key: must(NewKey("")), Cert: &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: now.Add(-day), NotAfter: now.Add(validity), PermittedDNSDomains: domains,
		SubjectKeyId: []byte(rand.Text()),
	}}
	if parent == nil {
		parent = a
	} else {
		a.Chain = parent.Certificates()
	}
	a.Cert = must(x509.ParseCertificate(
		must(x509.CreateCertificate(rand.Reader, a.Cert, parent.Cert, a.Key.Public(), parent.Key))))
	return a
}

func TestSuccessorKeepsIdentity(t *testing.T) {
	ca := must(NewAuthority("ca", "", now, 0))
	// Go would order these attributes differently, and would not use UTF8String.
	old := &x509.Certificate{DNSNames: []string{"old.example"}}
	old.RawSubject = must(asn1.Marshal(pkix.RDNSequence{
		{{Type: []int{2, 5, 4, 3}, Value: asn1.RawValue{Tag: asn1.TagUTF8String, Bytes: []byte("m1")}}},
		{{Type: []int{2, 5, 4, 10}, Value: "etcd"}},
	}))
	p := Profile{Old: old, Server: true}
	p.Hosts = []string{"OLD.example.", "[fe80:0::1%eth0]", "fe80::1", "new"}
	serials := map[string]bool{}
	for _, kind := range []KeyType{P256, P384, P521, RSA2048, Ed25519} {
		key := must(ParseKey(must(EncodeKey(must(NewKey(kind))))))
		leaf := must(ca.Sign(must(p.Request(key)), now, 0))[0]
		got := fmt.Sprintln(KeyTypeOf(leaf.PublicKey), HostsOf(leaf), leaf.ExtKeyUsage,
			leaf.NotBefore.Sub(now), leaf.NotAfter.Sub(now))
		want := string(kind) + " [old.example new fe80::1] [serverAuth clientAuth] -1h0m0s 8760h0m0s\n"
		if got != want || !bytes.Equal(leaf.RawSubject, old.RawSubject) {
			t.Errorf("got %s %s, want %s", leaf.Subject, got, want)
		}
		if serials[leaf.SerialNumber.String()] || leaf.SerialNumber.BitLen() < 64 {
			t.Errorf("serial %v is not random", leaf.SerialNumber)
		}
		serials[leaf.SerialNumber.String()] = true
	}
}

func TestIntermediates(t *testing.T) {
	root := foreignCA("root", nil, 10*day)
	middle := foreignCA("middle", root, 100*day)
	low := foreignCA("low", middle, 100*day)
	twin := foreignCA("root", nil, 1000*day)
	ca := must(Adopt(certList{twin.Cert, root.Cert, low.Cert, middle.Cert}, low.Key))
	csr := serverRequest()
	chain := must(ca.Sign(csr, now, 0))
	if !slices.Equal(chain[1:], certList{low.Cert, middle.Cert}) ||
		!chain[0].NotAfter.Equal(root.Cert.NotAfter) {
		t.Errorf("%d certificates, valid until %v", len(chain), chain[0].NotAfter)
	}
	wantError(t, CheckAnswer(csr, chain[:1], certList{root.Cert}, now), "not trusted")
	sibling := must(foreignCA("web", root, day).Sign(csr, now, 0))
	wantError(t, CheckAnswer(csr, sibling, certList{ca.Anchor()}, now), "not trusted")
	if !ca.TrustedBy(certList{root.Cert}) || ca.TrustedBy(certList{twin.Cert}) {
		t.Error("trust does not follow the root's key")
	}
	if got := must(Adopt(certList{root.Cert, chain[0], low.Cert, middle.Cert}, nil)); got.Cert != low.Cert {
		t.Errorf("adopted %s without a key", got.Cert.Subject)
	}
	_, err := Adopt(certList{root.Cert, twin.Cert}, nil)
	wantError(t, err, "several unrelated")
	_, err = ca.Renew(now, 0)
	wantError(t, err, "is an intermediate")
}

func TestRenewKeepsKeyAndConstraints(t *testing.T) {
	old, csr, later := foreignCA("ca", nil, day, "example"), serverRequest(), now.Add(2*day)
	_, err := old.Sign(csr, later, 0)
	wantError(t, err, `CA "ca" expired on 2030-01-02`)
	renewed := must(old.Renew(now, 0))
	if err := CheckAnswer(csr, must(old.Sign(csr, now, 0)), certList{renewed.Cert}, now); err != nil {
		t.Error(err)
	}
	if !bytes.Equal(renewed.Cert.SubjectKeyId, old.Cert.SubjectKeyId) ||
		!renewed.TrustedBy(certList{old.Cert}) {
		t.Error("the renewed CA has another identity")
	}
	must(must(Adopt(certList{old.Cert, renewed.Cert}, old.Key)).Sign(csr, later, 0))
	_, err = renewed.Sign(must(Profile{Hosts: []string{"m1.test"}}.Request(must(NewKey("")))), later, 0)
	wantError(t, err, "not permitted")
}

func TestSignRefuses(t *testing.T) {
	forged := serverRequest()
	forged.PublicKey = serverRequest().PublicKey
	weak := must(rsa.GenerateKey(rand.Reader, 1024))
	for text, csr := range map[string]*x509.CertificateRequest{
		"verification failure": forged, "too weak": must(Profile{}.Request(weak)),
	} {
		_, err := foreignCA("ca", nil, day).Sign(csr, now, 0)
		wantError(t, err, text)
	}
	if got := KeyTypeOf(weak.Public()); got != RSA2048 {
		t.Errorf("the successor of a weak key is %s", got)
	}
}

func TestCheckAnswer(t *testing.T) {
	ca, csr := foreignCA("ca", nil, day), serverRequest()
	for text, spoil := range map[string]func(*x509.Certificate){
		"for another key":        func(c *x509.Certificate) { c.PublicKey = ca.Key.Public() },
		`name "m2", want "m1"`:   func(c *x509.Certificate) { c.RawSubject, c.Subject.CommonName = nil, "m2" },
		"is a CA":                func(c *x509.Certificate) { c.IsCA = true },
		"not valid for 10.0.0.1": func(c *x509.Certificate) { c.IPAddresses = nil },
		"expired on":             func(c *x509.Certificate) { c.NotAfter = now.Add(-time.Minute) },
		"not valid before":       func(c *x509.Certificate) { c.NotBefore = now.Add(time.Minute) },
		"usage clientAuth":       func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] },
		"usage serverAuth":       func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[1:] },
	} {
		c := must(ca.Sign(csr, now, 0))[0]
		spoil(c)
		c = must(x509.ParseCertificate(
			must(x509.CreateCertificate(rand.Reader, c, ca.Cert, c.PublicKey, ca.Key))))
		wantError(t, CheckAnswer(csr, certList{c}, certList{ca.Cert}, now), text)
	}
}

func TestCheckClocks(t *testing.T) {
	if err := CheckClocks(map[string]time.Duration{"m1": time.Minute, "m2": 0}); err != nil {
		t.Error(err)
	}
	for text, offsets := range map[string]map[string]time.Duration{
		"m1 is 1m1s ahead of this machine":    {"m1": 61 * time.Second},
		"this machine is 24h0m0s ahead of m2": {"m1": 0, "m2": -day},
		"m2 is 1m20s ahead of m1":             {"m1": -40 * time.Second, "m2": 40 * time.Second},
		"ahead of m1":                         {"m1": math.MinInt64, "m2": math.MaxInt64},
	} {
		err := CheckClocks(offsets)
		if wantError(t, err, text); fail.ExitCode(err) != fail.Unsafe {
			t.Errorf("exit code %d", fail.ExitCode(err))
		}
	}
}

func TestParseDropsNoCertificate(t *testing.T) {
	one := string(EncodeCertificates(foreignCA("ca", nil, day).Cert))
	for _, text := range []string{
		"\uFEFF" + one + "\uFEFF" + one, strings.TrimSpace(one) + one,
		strings.ReplaceAll(one+one, "\n", "\r\n"),
	} {
		if got, err := ParseCertificates([]byte(text)); len(got) != 2 {
			t.Errorf("%d certificates in %q: %v", len(got), text, err)
		}
	}
	_, err := ParseCertificates([]byte(one + one[:200] + one))
	wantError(t, err, "certificate 2 is truncated")
}

// FuzzPEM checks that whatever is parsed can be used, and survives encoding.
func FuzzPEM(f *testing.F) {
	ca := foreignCA("low", foreignCA("root", nil, day), day)
	f.Add(append(EncodeCertificates(ca.Certificates()...), must(EncodeKey(ca.Key))...))
	f.Add(EncodeRequest(serverRequest()))
	f.Fuzz(func(t *testing.T, text []byte) {
		key, err := ParseKey(text)
		if err == nil {
			must(ParseKey(must(EncodeKey(key))))
		}
		if csr, err := ParseRequest(text); err == nil {
			must(ParseRequest(EncodeRequest(csr)))
		}
		all, err := ParseCertificates(text)
		if err == nil && len(must(ParseCertificates(EncodeCertificates(all...)))) != len(all) {
			t.Error("encoding lost a certificate")
		}
		if a, err := Adopt(all, key); err == nil && key != nil && !HasKey(a.Cert, key.Public()) {
			t.Error("adopted a CA with another key")
		}
	})
}

// FuzzSign checks that no extension of a validly signed request yields more than a TLS leaf.
func FuzzSign(f *testing.F) {
	// Signatures take most of the time, and those of Ed25519 are the fastest.
	ca, key := must(NewAuthority("ca", Ed25519, now, 0)), must(NewKey(Ed25519))
	for _, e := range slices.Concat(serverRequest().Extensions, ca.Cert.Extensions) {
		f.Add(byte(e.Id[3]), e.Value)
	}
	f.Fuzz(func(t *testing.T, id byte, value []byte) {
		der, _ := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
			ExtraExtensions: []pkix.Extension{{Id: []int{2, 5, 29, int(id)}, Value: value}},
		}, key)
		csr, err := x509.ParseCertificateRequest(der)
		if err != nil {
			return
		}
		chain, err := ca.Sign(csr, now, 0)
		if err != nil {
			return
		}
		if c := chain[0]; c.IsCA || c.KeyUsage != x509.KeyUsageDigitalSignature ||
			slices.Min(c.ExtKeyUsage) < x509.ExtKeyUsageServerAuth ||
			slices.Max(c.ExtKeyUsage) > x509.ExtKeyUsageClientAuth {
			t.Errorf("signed %+v", c.Extensions)
		}
	})
}
