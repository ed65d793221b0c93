package daemon

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// TestPagesAnswerToOwnNames checks that a web page whose name resolves to this machine can read none of the
// pages, and that their content types are not guessed.
func TestPagesAnswerToOwnNames(t *testing.T) {
	s := newServer(newState(), newPulse(), slog.New(slog.DiscardHandler))
	names := answersTo("listen.example:7379", []string{"M1.example.com"})
	s.names.Store(&names)
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]int{
		"127.0.0.1:7379": 200, "localhost:7379": 200, "[::1]:7379": 200, "10.0.0.1:7379": 200,
		"LOCALHOST": 200, own + ":7379": 200, "listen.example:7379": 200,
		"m1.example.com:7379": 200, "m1.example.com.": 200,
		"":                  200, // no browser, but the health check of a load balancer
		"evil.example:7379": 403, "localhost.evil.example": 403, "127.0.0.1.evil.example:7379": 403,
		"evil.example": 403, ":7379": 403,
	} {
		for _, page := range []string{"/", "/status", status.Path, "/metrics", "/healthz", "/readyz"} {
			r := httptest.NewRequest(http.MethodGet, page, nil)
			r.Host = host
			w := httptest.NewRecorder()
			s.handler.ServeHTTP(w, r)
			refused := w.Code == http.StatusForbidden
			if refused != (want == 403) || w.Header().Get("X-Content-Type-Options") != "nosniff" {
				t.Errorf("%s as %q: %d, %v", page, host, w.Code, w.Header())
			}
		}
	}
}

// TestStatusWithoutQuorum checks that the page does not call backups reliable if the cluster cannot commit.
func TestStatusWithoutQuorum(t *testing.T) {
	s := newState()
	s.setReload(true)
	c := s.cluster("main")
	c.storeAnswered(holding{})
	v := wellView(time.Now())
	for i := range v.Answers {
		v.Answers[i].Leader, v.Answers[i].Quorum = 0, false
	}
	v.Answers[1].Err, v.Answers[2].Err = errors.New("silent"), errors.New("silent")
	c.keepHealth(true).recordSurvey(v, health.Judge(health.Input{Now: time.Now(), View: v}), nil)
	w := httptest.NewRecorder()
	s.statusPage(w, nil)
	if got := w.Body.String(); !strings.Contains(got,
		"the cluster has no quorum, so nothing new is written") ||
		!strings.Contains(got, "members: 3 voters, 1 up, quorum 2") ||
		strings.Contains(got, "backups: can be relied on") {
		t.Errorf("got\n%s", got)
	}
	w = httptest.NewRecorder()
	s.statusJSON(w, nil)
	var d status.Document
	if err := json.Unmarshal(w.Body.Bytes(), &d); err != nil || len(d.Cluster("main").View.Members) != 3 ||
		d.Cluster("main").View.Findings[0].Kind != health.QuorumLost {
		t.Errorf("%v: %s", err, w.Body)
	}
}

// TestFailingJobIsShared checks that a job that fails on one master is a finding on all until it succeeds
// again, and that another master's success does not hide it.
func TestFailingJobIsShared(t *testing.T) {
	dir := t.TempDir()
	daemon := func(host string) *cluster {
		st, err := store.Open(t.Context(), store.Config{URL: "file://" + dir})
		if err != nil {
			t.Fatal(err)
		}
		r, err := repo.Open(t.Context(), st, "main")
		if err != nil {
			t.Fatal(err)
		}
		return &cluster{
			name: "main", host: host, repo: repository{Repo: r}, cfg: &config.Cluster{},
			log: slog.New(slog.DiscardHandler), state: newState().cluster("main"),
		}
	}
	bad, good := daemon("m1"), daemon("m2")
	seen := func(c *cluster) []health.Finding {
		bad.shareJobs(t.Context(), bad.repo.Repo)
		c.shareJobs(t.Context(), c.repo.Repo)
		return health.Judge(health.Input{Now: time.Now(), Jobs: c.failingJobs(time.Now())})
	}
	good.state.job("snapshot").succeed(time.Second)
	if got := seen(good); len(got) != 0 {
		t.Errorf("before: %+v", got)
	}
	err := &os.PathError{Op: "mkdir", Path: "/var/cache/steward/spool/main", Err: os.ErrPermission}
	bad.state.job("snapshot").fail(reason(err), err)
	for _, c := range []*cluster{bad, good} {
		got := seen(c)
		if len(got) != 1 || got[0].Kind != "job-failing" || got[0].Severity != health.Warning ||
			got[0].Member != "m1" || !strings.Contains(got[0].Evidence, "/var/cache/steward/spool/main") {
			t.Errorf("%s sees %+v", c.host, got)
		}
	}
	if got := bad.state.backupFindings(time.Now()); len(got) != 1 || got[0].Kind != "job-failing" {
		t.Errorf("a daemon without surveys shows %+v", got)
	}
	bad.state.job("snapshot").succeed(time.Second)
	if got := seen(good); len(got) != 0 {
		t.Errorf("after: %+v", got)
	}
}

// TestIdleConnections checks that new clients are served, and displace idle ones.
func TestIdleConnections(t *testing.T) {
	s, addr := newServer(newState(), newPulse(), slog.New(slog.DiscardHandler)), lab.FreeAddr(t)
	if err := s.listen(&config.Config{Listen: addr}); err != nil {
		t.Fatal(err)
	}
	defer s.close(s.current)
	get := func(conn net.Conn) error {
		io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: "+addr+"\r\n\r\n")
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return err
		}
		return resp.Body.Close()
	}
	var all []net.Conn
	for range maxConnections + 50 {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := get(conn); err != nil {
			t.Fatalf("connection %d: %v", len(all), err)
		}
		all = append(all, conn)
	}
	open := 0
	for _, conn := range all {
		if get(conn) == nil {
			open++
		}
	}
	if open != maxConnections {
		t.Errorf("%d connections are open, want %d", open, maxConnections)
	}
}

// TestRebind changes only the host of the address, and then tries a port that is taken.
func TestRebind(t *testing.T) {
	s, addr := newServer(newState(), newPulse(), slog.New(slog.DiscardHandler)), lab.FreeAddr(t)
	taken := forge.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer taken.Close()
	defer func() { s.close(s.current) }()
	for _, listen := range []string{addr, addr[strings.LastIndex(addr, ":"):], addr, taken.Addr().String()} {
		err := s.listen(&config.Config{Listen: listen})
		if (err != nil) != (listen == taken.Addr().String()) {
			t.Fatalf("%s: %v", listen, err)
		}
		forge.Must(net.Dial("tcp", addr)).Close()
	}
}
