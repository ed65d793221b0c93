package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/daemon/status"
)

// server serves the pages, the probes and the metrics. A reload can change its address.
type server struct {
	handler http.Handler
	names   atomic.Pointer[[]string] // accepted besides this machine's own
	log     *slog.Logger

	mu      sync.Mutex
	addr    string // as configured
	current *http.Server
	port    *protectedListener // of current
	failed  chan error         // of the current listener
	serving sync.WaitGroup     // the goroutines that serve
}

func newServer(s *state, p *pulse, log *slog.Logger) *server {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		writeReasons(w, p.silent())
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		writeReasons(w, s.notReady(time.Now()))
	})
	mux.Handle("GET /{$}", page.Handler(s.pageModel))
	mux.Handle("GET /runbooks", page.RunbooksHandler())
	mux.HandleFunc("GET /status", s.statusPage)
	mux.HandleFunc("GET "+status.Path, s.statusJSON)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.registry(),
		promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	out := &server{log: log, failed: make(chan error, 1)}
	out.handler = guard(func() []string { return *out.names.Load() }, mux)
	out.names.Store(&[]string{})
	return out
}

// writeReasons responds with 200 ok, or with 503 and one reason per line.
func writeReasons(w http.ResponseWriter, reasons []string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if len(reasons) == 0 {
		_, _ = fmt.Fprintln(w, "ok")
		return
	}
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = fmt.Fprintln(w, strings.Join(reasons, "\n"))
}

// listen applies a config's address and its protection. After an error the old ones remain.
func (s *server) listen(cfg *config.Config) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, err := newProtection(cfg, s.log)
	if err != nil {
		return err
	}
	if cfg.Listen != s.addr || s.current == nil {
		err = s.rebind(cfg.Listen, p)
	} else {
		err = s.port.protect(p)
	}
	if err == nil {
		names := answersTo(cfg.Listen, cfg.ListenNames)
		s.names.Store(&names)
	}
	return err
}

// rebind is moveTo, also if the current server is in the way, as between 127.0.0.1:7379 and 0.0.0.0:7379.
func (s *server) rebind(addr string, p *protection) error {
	err := s.moveTo(addr, p)
	if s.current == nil || !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	s.close(s.current)
	_ = s.port.Close() // a server that has not begun to serve leaves its listener open
	if err = s.moveTo(addr, p); err != nil {
		return errors.Join(err, s.moveTo(s.addr, s.port.protection.Load()))
	}
	return nil
}

// moveTo replaces the current server with one at addr.
func (s *server) moveTo(addr string, p *protection) error {
	tcp, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", addr)
	if err != nil {
		return fmt.Errorf("listen for health and metrics: %w", err)
	}
	l := &protectedListener{Listener: tcp}
	if err := l.protect(p); err != nil {
		_ = tcp.Close()
		return err
	}
	old := s.current
	s.addr, s.port = addr, l
	s.current = &http.Server{
		Handler: l.authenticate(s.handler), ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second,
		IdleTimeout:    2 * time.Minute,
		MaxHeaderBytes: 16 << 10,
		ConnState:      new(connections).track,
	}
	s.log.Info("listening for health and metrics", "address", l.Addr().String())
	h := s.current
	if local, err := status.Listen(addr); err != nil { // any user can take its name: backups must not stop
		s.log.Warn("socket for local commands not opened", "error", err)
	} else {
		s.serving.Go(func() { s.serve(h, local) })
	}
	s.serving.Go(func() { s.serve(h, l) })
	if old != nil {
		s.close(old)
	}
	return nil
}

// serve ends when its server is shut down.
func (s *server) serve(h *http.Server, l net.Listener) {
	if err := h.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		select {
		case s.failed <- fmt.Errorf("serve health and metrics: %w", err):
		default:
		}
	}
}

// close stops a server within a second.
func (s *server) close(h *http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := h.Shutdown(ctx); err != nil {
		_ = h.Close()
	}
}

// run returns when ctx ends or the listener fails.
func (s *server) run(ctx context.Context) error {
	var err error
	select {
	case <-ctx.Done():
	case err = <-s.failed:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		s.close(s.current)
	}
	s.serving.Wait()
	return err
}

// guard protects the pages from DNS rebinding, where a web page makes its own name resolve to this machine.
// Only requests for names of this machine are served. Addresses are safe, and so are requests without a Host:
// browsers always send one, health checks of load balancers (HTTP/1.0) often do not.
func guard(names func() []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if r.Host != "" && !isNamed(r.Host, names()) {
			http.Error(w, "unknown host name: add it to listen_names in /etc/steward/steward.yaml",
				http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isNamed reports whether a Host header is an address, loopback's name, this host's own, or one of names.
func isNamed(host string, names []string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	if net.ParseIP(host) != nil || host == "localhost" {
		return true
	}
	own, err := os.Hostname()
	return err == nil && own != "" && host == strings.ToLower(own) ||
		host != "" && slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, host) })
}

// answersTo returns the accepted names: the configured ones, and the host of the listen address.
func answersTo(listen string, names []string) []string {
	if host, _, err := net.SplitHostPort(listen); err == nil && host != "" {
		names = append(slices.Clone(names), host)
	}
	return names
}

// maxConnections bounds the memory and the file descriptors that HTTP clients take from the backups.
const maxConnections = 256

// connections closes the least recently used connection to make room for a new one. Refusing the new one
// would let idle clients lock the health checks out.
type connections struct {
	mu   sync.Mutex
	open []net.Conn // the least recently used first
}

// track is a server's ConnState.
func (c *connections) track(conn net.Conn, state http.ConnState) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn() // closing a TLS connection can wait for the client
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.open, conn); i >= 0 {
		c.open = slices.Delete(c.open, i, i+1)
	} else if state != http.StateNew {
		return // it was closed here
	}
	if state == http.StateClosed || state == http.StateHijacked {
		return
	}
	if len(c.open) == maxConnections {
		_ = c.open[0].Close()
		c.open = slices.Delete(c.open, 0, 1)
	}
	c.open = append(c.open, conn)
}
