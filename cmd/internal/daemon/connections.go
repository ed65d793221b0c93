package daemon

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
)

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
