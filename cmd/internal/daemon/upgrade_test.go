package daemon

import (
	"bytes"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/repotest"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/health/status"
	"etcd-steward/internal/config"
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

// TestDemandSigned has a snapshot of revision 5, and an unsigned segment of a master that is not upgraded.
func TestDemandSigned(t *testing.T) {
	r, err := repo.Open(t.Context(), repotest.StoreOf(t), "main")
	if err != nil {
		t.Fatal(err)
	}
	r.Trusting(repotest.NewHost(t, "m1").Policy())
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	for _, tc := range []struct {
		snapshot trust.State
		segment  object.Revision
		want     bool
	}{
		{trust.Unsigned, 5, true},
		{trust.Trusted, 6, true},
		{trust.Trusted, 5, false},
		{trust.Unknown, 5, false},
	} {
		c := &cluster{repo: repository{Repo: r}, state: newState().cluster("main"), maxAge: time.Hour}
		m, _ := repotest.NewManifest(line, 5, repotest.Day)
		m.Signed.State = tc.snapshot
		catalog := &repo.Catalog{Segments: []object.Segment{{Timeline: line, First: 1, Last: tc.segment}}}
		for round, want := range []bool{tc.want, false} {
			if c.demandSigned(catalog, m); c.state.demands.pending() != want {
				t.Errorf("%+v, round %d: demands %v", tc, round, c.state.demands.all())
			}
			c.state.demands.clear()
		}
	}
}
