package daemon

import (
	"bufio"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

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
