package daemon

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/certs"
)

// lastGood reads files again whenever their content is needed. While they are invalid, as between the
// replacements of a certificate and its key, it returns the last valid content.
type lastGood[T any] struct {
	read func() (T, error)
	log  *slog.Logger

	mu      sync.Mutex
	value   T
	failing bool
}

func (g *lastGood[T]) current() T {
	g.mu.Lock()
	defer g.mu.Unlock()
	value, err := g.read()
	if err == nil {
		g.value = value
	} else if !g.failing {
		g.log.Warn("TLS files not reloaded, keeping the old ones", "error", err)
	}
	g.failing = err != nil
	return g.value
}

// protection is the TLS and the authentication that one config demands for the pages.
type protection struct {
	config.ListenTLS
	server  *tls.Config // nil for plain HTTP
	exposed bool        // other machines can connect without authentication
	anyName bool        // no listen_names are configured
	log     *slog.Logger
	failing atomic.Bool // the last request found an invalid file
}

// newProtection returns an error if a file is invalid, or if the address needs more protection.
func newProtection(cfg *config.Config, log *slog.Logger) (*protection, error) {
	p := &protection{ListenTLS: cfg.ListenTLS, anyName: len(cfg.ListenNames) == 0, log: log}
	if err := p.CheckAddress(cfg.Listen); err != nil || p.Cert == "" {
		return p, err
	}
	first, err := p.Pair()
	if err != nil {
		return nil, err
	}
	pair := &lastGood[*tls.Certificate]{read: p.Pair, log: log, value: first}
	p.server = &tls.Config{
		MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair.current(), nil },
	}
	if p.ClientCA != "" {
		p.server.ClientAuth = tls.RequestClientCert // admits verifies it
	}
	_, _, err = p.readAccepted()
	return p, err
}

func (p *protection) readAccepted() (token string, authorities *x509.CertPool, err error) {
	if token, err = p.Token(); err == nil {
		authorities, err = p.ClientCAs()
	}
	return token, authorities, err
}

// admits reports whether a request may be served. Every request is checked against the files as they are now,
// so an open connection does not outlive its token, its certificate or its CA.
func (p *protection) admits(r *http.Request) bool {
	if p.server != nil && r.TLS == nil {
		return false // connected before a reload
	}
	if !p.Authenticates() {
		return true
	}
	token, authorities, err := p.readAccepted()
	if known := p.failing.Swap(err != nil); err != nil && !known {
		p.log.Error("refusing all requests for health and metrics", "error", err, "hint", hintOf(err))
	}
	return err == nil && (bearsToken(r, token) || isClientOf(r.TLS.PeerCertificates, authorities))
}

func bearsToken(r *http.Request, token string) bool {
	scheme, sent, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	got, want := sha256.Sum256([]byte(sent)), sha256.Sum256([]byte(token)) // hides the length, too
	return token != "" && strings.EqualFold(scheme, "Bearer") &&
		subtle.ConstantTimeCompare(got[:], want[:]) == 1
}

func isClientOf(chain []*x509.Certificate, authorities *x509.CertPool) bool {
	if len(chain) == 0 {
		return false
	}
	_, err := certs.Verify(chain, authorities, time.Now(), x509.ExtKeyUsageClientAuth)
	return err == nil
}

// protectedListener is a listener whose protection a reload can change without closing it.
type protectedListener struct {
	net.Listener
	protection atomic.Pointer[protection]
}

// protect sets the protection, if it is sufficient for the address that the configured name resolved to.
func (l *protectedListener) protect(p *protection) error {
	addr := l.Addr().String()
	if err := p.CheckAddress(addr); err != nil {
		return err
	}
	if p.exposed = p.Exposes(addr); p.exposed {
		p.log.Warn("health and metrics are served without TLS and authentication; the status page is off",
			"address", addr, "hint", protectHint)
	}
	l.protection.Store(p)
	return nil
}

// Accept implements net.Listener.
func (l *protectedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if conf := l.protection.Load().server; err == nil && conf != nil {
		return tls.Server(conn, conf), nil
	}
	return conn, err
}

// authenticate passes only admitted requests to next, and those from the socket of status.Listen.
func (l *protectedListener) authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, local := r.Context().Value(http.LocalAddrContextKey).(*net.UnixAddr)
		p := l.protection.Load()
		if p.exposed && !local {
			p.serveExposed(w, r, next)
			return
		}
		if local || p.admits(r) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("WWW-Authenticate", `Bearer realm="stewardd"`)
		w.Header().Set("Connection", "close")
		http.Error(w, "a valid bearer token or client certificate is required", http.StatusUnauthorized)
	})
}

const protectHint = "set listen_tls: {cert, key, and token_file or client_ca}, or listen on 127.0.0.1"

// exposedRoutes are those that were served on any address before there was listen_tls.
var exposedRoutes = []string{"/healthz", "/readyz", "/status", "/metrics"}

// serveExposed serves only the exposedRoutes. Their clients may use any host name, as they always could,
// until listen_names is set.
func (p *protection) serveExposed(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if !slices.Contains(exposedRoutes, r.URL.Path) {
		http.Error(w, "this page needs TLS and authentication: "+protectHint, http.StatusForbidden)
		return
	}
	if p.anyName {
		r = r.Clone(r.Context())
		r.Host = "" // passes the guard
	}
	next.ServeHTTP(w, r)
}
