package doctor

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

var (
	badCertificate   = verdict{"remote error: tls: bad certificate", "bad-certificate"}
	handshakeFailure = verdict{"remote error: tls: handshake failure", "tls-negotiation"}
	closed           = verdict{"code = Unavailable", "connection-closed"} // EOF, a reset or a broken pipe
)

// handshakeFaults are the faults of connections, and what each side reports.
var handshakeFaults = []struct {
	name           string
	provoke        func(*testing.T, *attempt)
	server, client verdict
}{
	{
		"no certificate",
		func(_ *testing.T, a *attempt) { a.cert = nil },
		verdict{"client didn't provide a certificate", "no-client-certificate"},
		verdict{"tls: certificate required", "no-client-certificate"},
	},
	{
		"client of another CA",
		func(t *testing.T, a *attempt) { a.cert, a.conf = nil, lab.ClientTLS(t, a.ca, stranger(t)) },
		verdict{"signed by unknown authority", "certificate-authority"},
		verdict{"tls: unknown certificate authority", "certificate-authority"},
	},
	{
		"serverAuth only",
		func(_ *testing.T, a *attempt) {
			a.cert.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		},
		verdict{"incompatible key usage", "certificate-usage"},
		badCertificate,
	},
	{
		"expired",
		func(_ *testing.T, a *attempt) { a.cert.NotAfter = time.Now().Add(-time.Minute) },
		verdict{"current time…is after", "certificate-expired"},
		verdict{"tls: expired certificate", "certificate-expired"},
	},
	{
		"not yet valid",
		func(_ *testing.T, a *attempt) { a.cert.NotBefore = time.Now().Add(24 * time.Hour) },
		verdict{"current time…is before", "certificate-early"},
		verdict{"tls: expired certificate", "certificate-expired"},
	},
	{
		"server of another CA",
		func(_ *testing.T, a *attempt) { a.conf.RootCAs = x509.NewCertPool() },
		badCertificate,
		verdict{"signed by unknown authority", "certificate-authority"},
	},
	{
		"server of another name",
		func(_ *testing.T, a *attempt) { a.conf.ServerName = "other.invalid" },
		badCertificate,
		verdict{"valid for localhost, not other.invalid", "certificate-names"},
	},
	{
		"server expired",
		func(t *testing.T, a *attempt) { replacePair(t, a.server, expired(t, a.ca)) },
		badCertificate,
		verdict{"current time…is after", "certificate-expired"},
	},
	{
		"RSA-512",
		func(t *testing.T, a *attempt) {
			a.key = &rsa.PrivateKey{PublicKey: rsa.PublicKey{N: must(rand.Prime(rand.Reader, 512))(t), E: 3}}
		},
		handshakeFailure,
		verdict{"RSA key size too small", "certificate-weak"},
	},
	{
		"P-224",
		func(t *testing.T, a *attempt) {
			a.key = must(ecdsa.GenerateKey(elliptic.P224(), rand.Reader))(t)
		},
		handshakeFailure,
		verdict{"unsupported certificate curve (P-224)", "certificate-weak"},
	},
	{
		"SHA-1",
		func(_ *testing.T, a *attempt) { a.cert.SignatureAlgorithm = x509.ECDSAWithSHA1 },
		verdict{"insecure algorithm ECDSA-SHA1", "certificate-weak"},
		verdict{"tls: unknown certificate authority", "certificate-authority"},
	},
	{
		"plaintext client",
		func(_ *testing.T, a *attempt) { a.url = "http://" + a.client },
		verdict{"does not look like a TLS handshake", "plaintext"},
		closed,
	},
	{
		"peer from another address",
		func(_ *testing.T, a *attempt) {
			a.url, a.cert.DNSNames = "https://"+a.peer, nil
			a.cert.IPAddresses = []net.IP{net.IPv4(192, 0, 2, 1)}
		},
		verdict{"valid for 192.0.2.1, not 127.", "peer-address"},
		verdict{},
	},
	{
		"peer of another name",
		func(_ *testing.T, a *attempt) {
			a.url, a.cert.IPAddresses = "https://"+a.peer, nil
			a.cert.DNSNames = []string{"*.invalid"} // a wildcard is not looked up
		},
		verdict{"does not match any of DNSNames", "peer-address"},
		verdict{},
	},
	{
		"common name not allowed",
		func(_ *testing.T, a *attempt) {
			a.url, a.cert.Subject.CommonName = "https://"+a.peer, "other"
		},
		verdict{"peer endpoint…certificate authentication failed", "certificate-not-allowed"},
		badCertificate,
	},
	{
		"host name not allowed",
		func(_ *testing.T, a *attempt) { a.cert.DNSNames = nil },
		verdict{"client endpoint…certificate authentication failed", "certificate-not-allowed"},
		badCertificate,
	},
	{
		"revoked",
		func(_ *testing.T, a *attempt) { a.cert.SerialNumber.SetInt64(revokedSerial) },
		verdict{"certificate serial 0bad revoked", "certificate-revoked"},
		closed,
	},
	{
		"CRL as PEM",
		func(t *testing.T, a *attempt) {
			if a.version == "3.5" {
				t.Skip("etcd 3.5 accepts PEM")
			}
			replace(t, a.crl, asPEM("X509 CRL", content(t, a.crl)))
		},
		verdict{"x509: malformed crl", "crl-format"},
		closed,
	},
	{
		"CRL missing",
		func(t *testing.T, a *attempt) { replace(t, a.crl, "") },
		verdict{"rejected connection…no such file", "tls-file-unreadable"},
		closed,
	},
	{
		"half of a pair",
		func(t *testing.T, a *attempt) { replace(t, a.server.Key, a.ca.KeyPEM(t)) },
		verdict{"rejected connection…does not match public key", "key-pair"},
		verdict{"tls: internal error", "tls-file-unreadable"},
	},
	{
		"key missing",
		func(t *testing.T, a *attempt) { replace(t, a.server.Key, "") },
		verdict{"rejected connection…server.key: no such file", "tls-file-unreadable"},
		verdict{"tls: internal error", "tls-file-unreadable"},
	},
	{
		"cipher suites",
		func(_ *testing.T, a *attempt) {
			a.conf.MaxVersion = tls.VersionTLS12
			a.conf.CipherSuites = []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}
		},
		verdict{"no cipher suite supported", "tls-negotiation"},
		handshakeFailure,
	},
	{
		"TLS 1.1",
		func(_ *testing.T, a *attempt) {
			a.conf.MinVersion, a.conf.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
		},
		verdict{"only unsupported versions: [302 301]", "tls-negotiation"},
		verdict{"tls: protocol version", "tls-negotiation"},
	},
}

func stranger(t *testing.T) lab.Pair {
	return lab.NewCA(t).Issue(t, "stranger", time.Now().Add(lab.Valid))
}

func expired(t *testing.T, ca *lab.CA) lab.Pair {
	return ca.Issue(t, "expired", time.Now().Add(-time.Hour))
}

func replacePair(t *testing.T, old, with lab.Pair) {
	replace(t, old.Cert, content(t, with.Cert))
	replace(t, old.Key, content(t, with.Key))
}

// write puts a key over a new connection.
func (a *attempt) write(t *testing.T) error {
	access := probe.EndpointAccess{TLS: a.conf}
	conn := must(access.Dial(must(access.Parse(a.url))(t)))(t)
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})
	return err
}

// awaitWrite waits until a faultless attempt succeeds, and returns it.
func (s *secured) awaitWrite(t *testing.T) *attempt {
	a := s.newAttempt(t)
	a.sign(t)
	lab.Eventually(t, time.Minute, "etcd accepts a write", func() error { return a.write(t) })
	return a
}

// TestTLSHandshakes provokes every fault on a running etcd, and diagnoses the texts of both sides.
func TestTLSHandshakes(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string) {
		s := newSecured(t, version, "--peer-cert-allowed-cn=peer", "--client-cert-allowed-hostname=localhost")
		p := s.start(t)
		for _, f := range handshakeFaults {
			t.Run(f.name, func(t *testing.T) {
				s.awaitWrite(t)
				a, before, client := s.newAttempt(t), len(content(t, p.Log)), ""
				f.provoke(t, a)
				a.sign(t)
				// A reset can overtake the alert, so it can take several attempts.
				lab.Eventually(t, time.Minute, "both sides report it", func() error {
					client += fmt.Sprintln(a.write(t))
					return errors.Join(f.server.check(t, content(t, p.Log)[before:]), f.client.check(t,
						client))
				})
			})
		}
	})
}

// TestTLSSettings diagnoses a running etcd with a plaintext port, and with users.
func TestTLSSettings(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string) {
		s, plain := newSecured(t, version, "--client-cert-auth"), lab.FreeAddr(t)
		s.extra = append(s.extra, "--listen-client-urls", "https://"+s.client+",http://"+plain)
		p := s.start(t)
		a := s.awaitWrite(t)
		verdict{"while --client-cert-auth is enabled", "plaintext-open"}.await(t, p)
		commands := []string{"user add root --no-password", "user grant-role root root", "auth enable"}
		for _, args := range commands {
			args := strings.Fields(args + " --dial-timeout=1m --command-timeout=1m --endpoints=" + plain)
			must(exec.Command(lab.Tool(t, "etcdctl"), args...).Output())(t)
		}
		lab.Eventually(t, time.Minute, "an unknown common name is denied", func() error {
			_ = a.write(t)
			return verdict{"cannot find a user", "certificate-user"}.check(t, content(t, p.Log))
		})
	})
}

// TestTLSPeers diagnoses a member whose peer has a certificate of another CA.
func TestTLSPeers(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string) {
		metrics := lab.FreeAddr(t)
		s, other := newSecured(t, version), newSecured(t, version, "--listen-metrics-urls=http://"+metrics)
		other.start(t)
		other.awaitWrite(t)
		s.initial += ",m1=https://" + other.peer
		verdict{
			"prober detected unhealthy status…remote-peer-id…x509: ",
			"certificate-authority peer-tls peer-unreachable",
		}.await(t, s.start(t))
		lab.Eventually(t, time.Minute, "https fails at an http port", func() error {
			resp, err := http.Get("https://" + metrics)
			if err == nil {
				_ = resp.Body.Close()
			}
			return verdict{"server gave HTTP response to HTTPS client", "plaintext"}.check(t, fmt.Sprint(err))
		})
	})
}
