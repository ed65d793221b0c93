package doctor

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// revokedSerial is in the revocation list of every secured node.
const revokedSerial = 0xbad

// secured is a node with mutual TLS on both ports.
type secured struct {
	*node
	ca     *lab.CA
	signer tls.Certificate // of ca
	server lab.Pair        // of the client port
	crl    string
}

func newSecured(t *testing.T, version string, flags ...string) *secured {
	t.Helper()
	s, until := &secured{node: newNode(t, version, "m0"), ca: lab.NewCA(t)}, time.Now().Add(lab.Valid)
	s.signer = must(tls.X509KeyPair([]byte(content(t, s.ca.File)), []byte(s.ca.KeyPEM(t))))(t)
	s.server = s.ca.Issue(t, "server", until)
	issuer, peer := *s.signer.Leaf, s.ca.Issue(t, "peer", until)
	issuer.KeyUsage |= x509.KeyUsageCRLSign
	s.crl = written(t, string(must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: until,
		RevokedCertificateEntries: []x509.RevocationListEntry{
			{SerialNumber: big.NewInt(revokedSerial), RevocationTime: time.Now()},
		},
	}, &issuer, s.signer.PrivateKey.(crypto.Signer)))(t)))
	s.initial = "m0=https://" + s.peer
	s.extra = append([]string{
		"--listen-client-urls", "https://" + s.client, "--advertise-client-urls", "https://" + s.client,
		"--listen-peer-urls", "https://" + s.peer, "--initial-advertise-peer-urls", "https://" + s.peer,
		"--cert-file", s.server.Cert, "--key-file", s.server.Key, "--trusted-ca-file", s.ca.File,
		"--peer-cert-file", peer.Cert, "--peer-key-file", peer.Key, "--peer-trusted-ca-file", s.ca.File,
		"--client-crl-file", s.crl, "--heartbeat-interval=10", "--election-timeout=100",
	}, flags...)
	return s
}

// attempt is a connection to a secured node. It succeeds unless a test changes it.
type attempt struct {
	*secured
	url  string
	conf *tls.Config
	cert *x509.Certificate // the client's template; nil for no certificate
	key  crypto.Signer
}

func (s *secured) newAttempt(t *testing.T) *attempt {
	return &attempt{
		secured: s, url: "https://" + s.client, conf: lab.ClientTLS(t, s.ca, lab.Pair{}),
		key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t),
		cert: &x509.Certificate{
			SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "peer"},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(lab.Valid),
			DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		},
	}
}

// sign issues the client's certificate. As with etcd's client, it is sent whatever the server asks for.
func (a *attempt) sign(t *testing.T) {
	if a.cert == nil {
		return
	}
	der := must(x509.CreateCertificate(rand.Reader, a.cert, a.signer.Leaf, a.key.Public(),
		a.signer.PrivateKey))(t)
	a.conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: a.key}, nil
	}
}

func content(t *testing.T, path string) string { return string(must(os.ReadFile(path))(t)) }

func asPEM(kind, der string) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: []byte(der)}))
}

// replace changes a file until the test ends. Without a text, the file is missing.
func replace(t *testing.T, path, text string) {
	t.Helper()
	must(0, os.Rename(path, path+".old"))(t)
	t.Cleanup(func() { must(0, os.Rename(path+".old", path))(t) })
	if text != "" {
		must(0, os.WriteFile(path, []byte(text), 0o600))(t)
	}
}

// verdict is a text in a line, and all signatures that the line must show. … separates parts of the text.
type verdict struct{ text, ids string }

// check returns an error unless a log has such a line. The zero verdict accepts every log.
func (v verdict) check(t *testing.T, log string) error {
	t.Helper()
	if v.text == "" {
		return nil
	}
	err := fmt.Errorf("no line has %q: %s", v.text, log[max(0, len(log)-600):])
	for line := range strings.Lines(log) {
		if !containsAll([]byte(line), strings.Split(v.text, "…")) {
			continue
		}
		got := strings.Join(slices.Sorted(slices.Values(ids(read(t, line)))), " ")
		if got == v.ids {
			return nil
		}
		err = fmt.Errorf("found %q, want %q in %s", got, v.ids, line)
	}
	return err
}

// await waits for such a line in the log of a process.
func (v verdict) await(t *testing.T, p *lab.Process) {
	t.Helper()
	lab.Eventually(t, time.Minute, v.text, func() error { return v.check(t, content(t, p.Log)) })
}

// eachVersion runs a test with every version of etcd, in parallel.
func eachVersion(t *testing.T, test func(t *testing.T, version string)) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	t.Parallel()
	for _, version := range versions {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			test(t, version)
		})
	}
}
