package store

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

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

// answers checks that responses come from an S3 server: a login page with status 200 must not pass for a
// stored object.
type answers struct {
	next http.RoundTripper
	// known is set by the first answer of an S3 server.
	known atomic.Bool
}

// RoundTrip implements http.RoundTripper. Its own errors are *strangeAnswer.
func (a *answers) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := a.next.RoundTrip(req)
	if err == nil && isFromS3(req, resp) {
		a.known.Store(true)
		return resp, nil
	}
	if err == nil {
		defer func() { _ = resp.Body.Close() }()
	}
	if (err != nil || resp.StatusCode == http.StatusBadRequest) && a.wantsTLS(req, err) {
		return nil, &strangeAnswer{
			failure{kind: Invalid, refused: true, hint: hintWantsTLS.text(serverURL("https", req.URL.Host))},
			"the server speaks TLS, but the endpoint begins with http://",
		}
	}
	if err != nil {
		return nil, err
	}
	return nil, newStrangeAnswer(req, resp)
}

// wantsTLS reports whether a server that fails plain HTTP speaks TLS. Some close the connection, some answer
// with an alert, some with a page.
func (a *answers) wantsTLS(req *http.Request, err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	if req.URL.Scheme != "http" || a.known.Load() || req.Context().Err() != nil || ok && op.Op == "dial" {
		return false
	}
	ctx, cancel := context.WithTimeout(req.Context(), 2*time.Second)
	defer cancel()
	server := net.JoinHostPort(req.URL.Hostname(), cmp.Or(req.URL.Port(), "80"))
	// Nothing is sent: the question is whether it is TLS at all.
	d := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // see above
	c, err := d.DialContext(ctx, "tcp", server)
	if err != nil {
		_, alert := errors.AsType[tls.AlertError](err)
		return alert
	}
	_ = c.Close()
	return true
}

// isFromS3 reports whether an S3 server can have given an answer.
func isFromS3(req *http.Request, resp *http.Response) bool {
	if isRedirect(resp) {
		return false // AWS redirects to other regions, which nothing here follows
	}
	for name := range resp.Header {
		if strings.HasPrefix(name, "X-Amz-") {
			return true
		}
	}
	kind := contentKind(resp)
	switch {
	case kind == "application/xml", kind == "text/xml":
		return true
	case resp.StatusCode/100 == 2:
		if resp.Header.Get("Etag") != "" || req.Method == http.MethodDelete && resp.ContentLength <= 0 {
			return true
		}
	case req.Method == http.MethodHead, resp.ContentLength == 0: // only the status can be judged
		return true
	}
	return isS3Document(peek(resp))
}

// isS3Document reports whether a body begins like a document of S3's API. Garage sends some without a type.
func isS3Document(body []byte) bool {
	for d := xml.NewDecoder(bytes.NewReader(body)); ; {
		token, err := d.Token()
		if err != nil {
			return false
		}
		if root, ok := token.(xml.StartElement); ok {
			return strings.Contains(root.Name.Space, "s3.amazonaws.com") || root.Name.Local == "Error" ||
				strings.HasSuffix(root.Name.Local, "Result")
		}
	}
}

// peek returns the beginning of a body, and leaves the body whole.
func peek(resp *http.Response) []byte {
	const enough = 4 << 10
	body := bufio.NewReaderSize(resp.Body, enough)
	start, _ := body.Peek(enough) // the body's reader meets a failure again
	resp.Body = struct {
		io.Reader
		io.Closer
	}{body, resp.Body}
	return start
}

func isRedirect(resp *http.Response) bool {
	return resp.StatusCode > 300 && resp.StatusCode < 309 && resp.StatusCode != http.StatusNotModified
}

func contentKind(resp *http.Response) string {
	kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	return kind
}

// strangeAnswer is an answer that does not come from an S3 server, or not from the right one.
type strangeAnswer struct {
	failure
	text string
}

// Error says who answered, and how.
func (s *strangeAnswer) Error() string { return s.text }

func newStrangeAnswer(req *http.Request, resp *http.Response) *strangeAnswer {
	// Another server's texts are bounded.
	header := func(name string) string { value := resp.Header.Get(name); return value[:min(len(value), 200)] }
	status := fmt.Sprintf("HTTP %d", resp.StatusCode)
	from := ""
	if server := header("Server"); server != "" {
		from = " from " + server
	}
	region := header("X-Amz-Bucket-Region")
	to, err := url.Parse(header("Location"))
	switch {
	case isRedirect(resp) && region != "":
		return &strangeAnswer{
			failure{kind: Invalid, refused: true, hint: hintRegion.text(region)},
			fmt.Sprintf("the bucket is in region %s (%s)", region, status),
		}
	case isRedirect(resp) && err == nil && to.Host != "":
		to = &url.URL{Scheme: to.Scheme, Host: to.Host, Path: to.Path} // a query may have secrets
		return &strangeAnswer{
			failure{kind: Invalid, refused: true, hint: hintRedirect.text()},
			fmt.Sprintf("redirected to %s (%s%s)", to, status, from),
		}
	}
	kind := contentKind(resp)
	text := fmt.Sprintf("%s%s, %s", cmp.Or(kind, "answer without a content type"), from, status)
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 512))
	line := strings.TrimSpace(string(bytes.ToValidUTF8(body, nil)))
	if kind == "text/plain" && line != "" && !strings.ContainsAny(line, "\r\n") {
		text += ": " + line
	}
	f := judgeStatus(resp.StatusCode)
	switch {
	case resp.StatusCode >= 500:
		// Gateways and load balancers in front of a real store answer in HTML while it is unavailable.
		f = failure{kind: Unavailable, transient: true}
	case !f.transient && f.kind != TooLarge:
		f = failure{
			kind: NotS3, refused: true,
			hint: hintImpostor.text(serverURL(req.URL.Scheme, req.URL.Host)),
		}
	}
	return &strangeAnswer{f, text}
}

// refusedByProxy makes the refusal of a proxy to connect an error that names the proxy.
func refusedByProxy(_ context.Context, proxy *url.URL, connect *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	host := (&url.URL{Host: connect.Host}).Hostname()
	return &strangeAnswer{
		failure{kind: Unreachable, refused: true, hint: hintProxy.text(host)},
		fmt.Sprintf("proxy %s refused to connect: HTTP %d %s", proxy.Host, resp.StatusCode,
			http.StatusText(resp.StatusCode)),
	}
}

// A region signs requests, and learns from a refusal which region the server expects. Garage's is "garage".
type region struct {
	next http.RoundTripper
	// fixed is set if the user has named the bucket's region, or if the region chooses the server, as on AWS.
	fixed   bool
	learned atomic.Pointer[string]
}

// or returns the learned region, or else the configured one.
func (r *region) or(configured string) string {
	if learned := r.learned.Load(); learned != nil {
		return *learned
	}
	return configured
}

// SignHTTP implements s3.HTTPSignerV4.
func (r *region) SignHTTP(ctx context.Context, keys aws.Credentials, req *http.Request,
	payloadHash, service, configured string, at time.Time, options ...func(*v4.SignerOptions),
) error {
	return uncachedSigner{}.SignHTTP(ctx, keys, req, payloadHash, service, r.or(configured), at, options...)
}

// RoundTrip implements http.RoundTripper. Its own errors are *strangeAnswer.
func (r *region) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := r.next.RoundTrip(req)
	signature := req.Header.Get("Authorization")
	if err != nil || resp.StatusCode != http.StatusBadRequest || signature == "" {
		return resp, err
	}
	var refusal errorDocument
	_ = xml.Unmarshal(peek(resp), &refusal) // any other body names no region
	expected := refusal.expectedRegion()
	if expected == "" || strings.Contains(signature, "/"+expected+"/s3/aws4_request") {
		return resp, nil
	}
	_ = resp.Body.Close()
	if !r.fixed {
		r.learned.Store(&expected)
	}
	return nil, &strangeAnswer{
		failure{kind: Invalid, refused: true, corrected: !r.fixed, hint: hintRegion.text(expected)},
		fmt.Sprintf("%.80s: %.300s (HTTP %d)", refusal.Code, refusal.Message, resp.StatusCode),
	}
}

var (
	regionInMessage = regexp.MustCompile(`is wrong; expecting ['"]([^'"]+)`)
	regionForm      = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)
)

type errorDocument struct{ Code, Message, Region string }

// expectedRegion returns "" unless the error is about a signature's region, and names the right one.
func (e errorDocument) expectedRegion() string {
	if m := regionInMessage.FindStringSubmatch(e.Message); m != nil {
		e.Region = m[1]
	} else if e.Code != "AuthorizationHeaderMalformed" { // some servers name their region in every error
		return ""
	}
	if !regionForm.MatchString(e.Region) {
		return ""
	}
	return e.Region
}
