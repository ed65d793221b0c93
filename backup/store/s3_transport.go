package store

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"etcd-steward/internal/input"
)

const dialTimeout = 10 * time.Second

// newTransport returns connections whose answers must be those of an S3 server.
func newTransport(opts S3Options, limits RateLimits) (http.RoundTripper, error) {
	next, err := newConnections(opts, limits)
	return &answers{next: next}, err
}

// newConnections returns the HTTP transport of one store: verified TLS 1.2 or newer, and HTTP/1.1 with one
// connection for each concurrent request.
func newConnections(opts S3Options, limits RateLimits) (http.RoundTripper, error) {
	up, down := NewPace(limits.Upload), NewPace(limits.Download)
	dialer := &net.Dialer{Timeout: dialTimeout, KeepAlive: 30 * time.Second}
	t := &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		OnProxyConnectResponse: refusedByProxy,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := dialer.DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return PaceConn(&stallConn{Conn: c, timeout: opts.StallTimeout}, up, down), nil
		},
		TLSClientConfig:       &tls.Config{MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:   dialTimeout,
		ExpectContinueTimeout: time.Second,
		IdleConnTimeout:       90 * time.Second,
		MaxIdleConnsPerHost:   128,
		// Objects must arrive as they were stored.
		DisableCompression: true,
		WriteBufferSize:    64 << 10,
		ReadBufferSize:     64 << 10,
	}
	pem := opts.InlineCA
	if opts.CAFile != "" {
		var err error
		if pem, err = input.ReadFile(opts.CAFile, input.MaxFile); err != nil {
			return nil, fmt.Errorf("read the CA file: %w", err)
		}
	}
	if opts.CAFile != "" || pem != nil {
		pool := x509.NewCertPool()
		if !pool.AppendCertsFromPEM(input.Text(pem)) {
			return nil, errors.New("CA file " + opts.CAFile + " has no PEM certificate")
		}
		t.TLSClientConfig.RootCAs = pool
	}
	if opts.Transport == nil {
		return t, nil
	}
	return opts.Transport(t), nil
}

// stallConn fails if no byte moves in either direction: a peer that lost power sends no reset, and the kernel
// notices only after hours. No deadline for a whole request would suit both small and large objects.
type stallConn struct {
	net.Conn
	timeout time.Duration
}

// Read implements net.Conn.
func (c *stallConn) Read(p []byte) (int, error) {
	if err := c.extend(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// Write implements net.Conn. It also extends the deadline of a concurrent Read.
func (c *stallConn) Write(p []byte) (int, error) {
	if err := c.extend(); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func (c *stallConn) extend() error { return c.SetDeadline(time.Now().Add(c.timeout)) }
