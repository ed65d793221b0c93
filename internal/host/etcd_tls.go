package host

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

// issueHint returns how this machine gets certificates for a URL.
func issueHint(raw string) hint.Text {
	var flags []string
	if u, err := url.Parse(raw); err == nil {
		flags = []string{"--host", u.Hostname()}
	}
	return hint.F("run `{steward tls issue %s}` here, with the members' CA", flags)
}

// PeerTLS returns what this machine's etcd shows to its peers and trusts; nil without TLS. It is their server
// and their client. Unless it has a certificate for each, one must serve both uses if peers ask for it.
func PeerTLS(m *Machine, e *Workload, peerURL string) (*tls.Config, error) {
	if !strings.HasPrefix(peerURL, "https://") {
		return nil, nil
	}
	if e.Value("peer-auto-tls") == "true" {
		return &tls.Config{InsecureSkipVerify: true}, nil //nolint:gosec // as etcd does, having no CA
	}
	uses := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	two := e.Value("peer-client-cert-file") != ""
	if !two && (e.Value("peer-trusted-ca-file") != "" || e.Value("peer-client-cert-auth") == "true") {
		uses = append(uses, x509.ExtKeyUsageClientAuth)
	}
	pair, pool, err := checkPair(m, e, "peer-", peerURL, nil, uses...)
	if err == nil && two {
		pair, _, err = readPair(m, e, "peer-client-")
	}
	if err != nil {
		return nil, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, RootCAs: pool},
		nil
}

// CheckServerTLS wants etcd's certificate for clients to be valid for the URL at which they reach it. own is
// how this program reaches the cluster; may be nil.
func CheckServerTLS(m *Machine, e *Workload, clientURL string, own *tls.Config) error {
	if !strings.HasPrefix(clientURL, "https://") || e.Value("auto-tls") == "true" {
		return nil
	}
	_, _, err := checkPair(m, e, "", clientURL, own, x509.ExtKeyUsageServerAuth)
	return err
}

// checkPair reads a certificate of this machine's etcd and the CA beside it, and checks that it can be used
// at a URL. The prefix of their flags is "peer-", or "" for those of clients, which need no CA.
func checkPair(m *Machine, e *Workload, prefix, url string, own *tls.Config,
	uses ...x509.ExtKeyUsage,
) (pair tls.Certificate, pool *x509.CertPool, err error) {
	pair, file, err := readPair(m, e, prefix)
	if err != nil {
		return pair, nil, err
	}
	if e.Value(prefix+"trusted-ca-file") != "" {
		ca, err := settingFile(m, e, prefix+"trusted-ca-file")
		if err == nil {
			pool, err = readPool(ca)
		}
		if err != nil {
			return pair, nil, fail.Refused(fmt.Errorf("this machine's %s CA: %w", certificateRoles[prefix], err),
				"copy it from another member")
		}
	}
	err = checkCertificate(pair, pool, url, time.Now(), uses...)
	var stranger x509.UnknownAuthorityError
	if errors.As(err, &stranger) && own != nil { // clients' own certificates may have another CA
		err = checkCertificate(pair, own.RootCAs, url, time.Now(), uses...)
	}
	if err != nil {
		err = fail.Refused(fmt.Errorf("this machine's %s certificate %s: %w", certificateRoles[prefix], file, err),
			issueHint(url))
	}
	return pair, pool, err
}

// certificateRoles are what the certificates with a prefix are for.
var certificateRoles = map[string]string{"": "server", "peer-": "peer", "peer-client-": "peer client"}

func readPair(m *Machine, e *Workload, prefix string) (pair tls.Certificate, file string,
	err error,
) {
	if file, err = settingFile(m, e, prefix+"cert-file"); err != nil {
		return pair, "", err
	}
	key, err := settingFile(m, e, prefix+"key-file")
	if err != nil {
		return pair, "", err
	}
	if pair, err = rootdir.KeyPair(file, key); err != nil {
		err = fail.Refused(fmt.Errorf("this machine's %s certificate: %w", certificateRoles[prefix], err),
			"certificate and key must belong together, and be readable")
	}
	return pair, file, err
}

// settingFile returns the file that a setting names.
func settingFile(m *Machine, e *Workload, flag string) (string, error) {
	if e.Value(flag) == "" {
		return "", fail.Refused(fmt.Errorf("the members use TLS, and this machine's etcd has no %s", flag),
			hint.F("set %s; `{steward tls issue}` creates the files that the settings name", flag))
	}
	outside, err := e.HostPath(e.Value(flag))
	return m.Path(outside), err
}

func readPool(file string) (*x509.CertPool, error) {
	pem, err := rootdir.ReadNamed(file, rootdir.MaxPEM)
	pool := x509.NewCertPool()
	if err == nil && !pool.AppendCertsFromPEM(pem) {
		err = fmt.Errorf("%s contains no certificate", file)
	}
	return pool, err
}

var useNames = map[x509.ExtKeyUsage]string{
	x509.ExtKeyUsageServerAuth: "server",
	x509.ExtKeyUsageClientAuth: "client",
}

// checkCertificate returns why a certificate cannot be a member's at that URL. Without a pool, the system's
// CAs are trusted.
func checkCertificate(pair tls.Certificate, pool *x509.CertPool, raw string, now time.Time,
	uses ...x509.ExtKeyUsage,
) error {
	leaf, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		return err
	}
	u, err := url.Parse(raw)
	if err != nil {
		return err
	}
	if err := leaf.VerifyHostname(u.Hostname()); err != nil {
		return fmt.Errorf("it is not for %s: %w", u.Hostname(), err)
	}
	chain := []*x509.Certificate{leaf}
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	for _, use := range uses {
		_, err := certs.Verify(chain, pool, now, use)
		var invalid x509.CertificateInvalidError
		if errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage {
			return fmt.Errorf("it is not for %s use, which a member needs", useNames[use])
		} else if err != nil {
			return err
		}
	}
	return nil
}
