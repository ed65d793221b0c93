package host

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"
)

// authority signs certificates for one address each.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "peers"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &authority{cert, key}
}

func (a *authority) issue(t *testing.T, ip string, from, to time.Time,
	uses ...x509.ExtKeyUsage,
) tls.Certificate {
	t.Helper()
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "m"},
		NotBefore: from, NotAfter: to, ExtKeyUsage: uses, IPAddresses: []net.IP{net.ParseIP(ip)},
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, a.cert, &a.key.PublicKey, a.key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: a.key}
}

// TestPeerCertificate: a peer is a server and a client, at its own address, now, and of the members'
// authority.
func TestPeerCertificate(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	pool := x509.NewCertPool()
	pool.AddCert(ours.cert)
	now := time.Now()
	early, late := now.Add(-time.Hour), now.Add(time.Hour)
	both := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for name, tc := range map[string]struct {
		pair tls.Certificate
		want string
	}{
		"good":    {ours.issue(t, "10.0.0.4", early, late, both...), ""},
		"any use": {ours.issue(t, "10.0.0.4", early, late), ""},
		"expired": {
			ours.issue(t, "10.0.0.4", early, now.Add(-time.Minute), both...),
			"has expired or is not yet valid: current time",
		},
		"not yet": {
			ours.issue(t, "10.0.0.4", now.Add(time.Minute), late, both...),
			"is before",
		},
		"another address":   {ours.issue(t, "10.0.0.5", early, late, both...), "it is not for 10.0.0.4"},
		"a server's":        {ours.issue(t, "10.0.0.4", early, late, both[0]), "not for client use"},
		"a client's":        {ours.issue(t, "10.0.0.4", early, late, both[1]), "not for server use"},
		"another authority": {theirs.issue(t, "10.0.0.4", early, late, both...), "unknown authority"},
	} {
		err := checkCertificate(tc.pair, pool, "https://10.0.0.4:2380", now, both...)
		if tc.want == "" && err != nil || tc.want != "" &&
			(err == nil || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: %v, want %q", name, err, tc.want)
		}
	}
}
