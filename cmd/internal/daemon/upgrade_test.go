package daemon

import (
	"bytes"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
)

// wildcardListener has the address of a listener on all interfaces, which a test must not open.
type wildcardListener struct{ net.Listener }

func (wildcardListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv6zero, Port: 7379} }

// TestExposedRoutes checks what `listen: 0.0.0.0:7379` serves without listen_tls.
func TestExposedRoutes(t *testing.T) {
	for _, names := range [][]string{nil, {"m1.example"}} {
		var log bytes.Buffer
		s := newServer(newState(), newPulse(), slog.New(slog.NewTextHandler(&log, nil)))
		s.names.Store(&names)
		p, err := newProtection(&config.Config{Listen: "0.0.0.0:7379", ListenNames: names}, s.log)
		if err != nil {
			t.Fatal(err)
		}
		l := &protectedListener{Listener: wildcardListener{}}
		if err := l.protect(p); err != nil || !strings.Contains(log.String(), "level=WARN") {
			t.Fatalf("%v, want a warning: %s", err, &log)
		}
		for route, old := range map[string]bool{
			"/healthz": true, "/readyz": true, "/status": true, "/metrics": true,
			"/": false, status.Path: false, "/metrics/../": false,
		} {
			for host, known := range map[string]bool{"m1.example": true, "other.example": names == nil} {
				w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://"+host+route, nil)
				l.authenticate(s.handler).ServeHTTP(w, r)
				served := w.Code == http.StatusOK || w.Code == http.StatusServiceUnavailable
				if served != (old && known) || !served && w.Code != http.StatusForbidden {
					t.Errorf("%s with the names %v: status %d", r.URL, names, w.Code)
				}
			}
		}
	}
}
