package config

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
)

// ListenTLS protects the daemon's pages. A client needs the token in TokenFile or a certificate of ClientCA;
// without either field, all clients are served. Its methods read the files at every call.
type ListenTLS struct {
	// The daemon's certificate.
	Cert string `yaml:"cert"`
	// That certificate's key.
	Key string `yaml:"key"`
	// A bearer token of at least 16 characters.
	TokenFile string `yaml:"token_file"`
	// The CAs of clients; with a token too, either suffices.
	ClientCA string `yaml:"client_ca"`

	config *Config // that contains it
}

// minToken is the length of the shortest token. The daemon does not limit the number of guesses.
const minToken = 16

// Authenticates reports whether clients need a token or a certificate.
func (l ListenTLS) Authenticates() bool { return l.TokenFile != "" || l.ClientCA != "" }

// Pair returns the daemon's certificate and key.
func (l ListenTLS) Pair() (*tls.Certificate, error) {
	return l.config.readPair("listen_tls", l.Cert, l.Key)
}

// Token returns the bearer token; "" if none is configured.
func (l ListenTLS) Token() (string, error) {
	const field = "listen_tls.token_file"
	token, err := l.config.readSecret(field, l.TokenFile)
	if token != "" && len(token) < minToken {
		return "", fail.Refused(fmt.Errorf("%s: the token in %s is shorter than %d characters", field,
			l.TokenFile, minToken), "replace it with the output of: head -c 24 /dev/urandom | base64")
	}
	return string(token), err
}

// ClientCAs returns the authorities of clients. The pool is empty if none is configured.
func (l ListenTLS) ClientCAs() (*x509.CertPool, error) {
	if l.ClientCA == "" {
		return x509.NewCertPool(), nil
	}
	return l.config.readPool("listen_tls.client_ca", l.ClientCA)
}

// Exposes reports whether other machines can read an address without TLS and authentication.
func (l ListenTLS) Exposes(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return !address.IsLoopbackHost(host) && (l.Cert == "" || !l.Authenticates())
}

// CheckAddress refuses a protection that is only half configured. It accepts an address without any: that
// was valid before there was listen_tls, and an upgrade must not stop the backups.
func (l ListenTLS) CheckAddress(addr string) error {
	if l.Cert == "" || !l.Exposes(addr) {
		return nil
	}
	return fail.Refused(fmt.Errorf("%s: refusing to listen on %s without both TLS and authentication",
		l.config.origin("listen"), addr),
		"set listen_tls: {cert, key, and token_file or client_ca}, or listen: "+defaults["listen"])
}

// checkListenTLS is for the daemon only: other programs do not always see its credentials.
func (c *checker) checkListenTLS() {
	l := c.ListenTLS
	c.checkPair("listen_tls", "cert", "key", l.Cert != "", l.Key != "")
	if l.Authenticates() && l.Cert == "" {
		c.reject(c.firstGiven("listen_tls.token_file", "listen_tls.client_ca"), "requires cert and key")
	}
}
