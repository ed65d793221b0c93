// Package provider imitates S3 services that no test can reach. A proxy beside the server gives a
// provider's documented or reported replies, and leaves all other requests to a real server.
package provider

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"html"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// Profile is how a provider differs from the server behind the proxy.
type Profile struct {
	Name    string
	Replies []Reply
	// Unconditional is set if the provider has no conditional writes.
	Unconditional bool
}

// Reply is one difference: an error, ignored headers, or a changed answer.
type Reply struct {
	// Source is where the behaviour is documented or reported.
	Source string
	// When chooses the requests. A Front never calls it concurrently.
	When func(*http.Request) bool
	// Instead limits the reply to requests that the server answers with this status; 200 means any success.
	// With 0, an error is given without asking the server.
	Instead int

	Status        int
	Code, Message string

	Ignore []string // headers of the request
	Edit   func(*http.Response)
}

// Front is a running proxy, without TLS.
type Front struct {
	Endpoint string

	s3   *lab.S3
	next http.RoundTripper

	mu      sync.Mutex
	profile Profile
}

// Start puts a proxy in front of a server, on the same address, until the test ends.
func Start(t lab.T, s3 *lab.S3, p Profile) *Front {
	t.Helper()
	to, err := url.Parse(s3.Endpoint)
	if err != nil {
		t.Fatalf("start the proxy: %v", err)
	}
	pem, err := os.ReadFile(s3.CA.File)
	if err != nil {
		t.Fatalf("start the proxy: %v", err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	next := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: pool}, DisableCompression: true, MaxIdleConnsPerHost: 64,
	}
	f := &Front{s3: s3, next: next, profile: p}
	server := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		// The Host header stays, as it is signed.
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = to.Scheme, to.Host },
		Transport: f, ErrorLog: log.New(io.Discard, "", 0),
	})
	_ = server.Listener.Close()
	server.Listener, err = net.Listen("tcp", net.JoinHostPort(to.Hostname(), "0"))
	if err != nil {
		t.Fatalf("start the proxy: %v", err)
	}
	server.Start()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		next.CloseIdleConnections()
	})
	f.Endpoint = server.URL
	return f
}

// Use replaces the profile.
func (f *Front) Use(p Profile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.profile = p
}

// StoreConfig opens the server's URL through the proxy, with the root account.
func (f *Front) StoreConfig() store.Config {
	cfg := f.s3.StoreConfig()
	cfg.S3.Endpoint, cfg.S3.CAFile = f.Endpoint, ""
	return cfg
}

func (f *Front) repliesTo(req *http.Request) (chosen []Reply) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.profile.Replies {
		if r.When(req) {
			chosen = append(chosen, r)
		}
	}
	return chosen
}

// RoundTrip implements http.RoundTripper.
func (f *Front) RoundTrip(req *http.Request) (*http.Response, error) {
	replies := f.repliesTo(req)
	for _, r := range replies {
		if r.Status != 0 && r.Instead == 0 {
			if req.Body != nil { // the worst case for a client: its source is used up
				_, _ = io.Copy(io.Discard, req.Body)
			}
			return r.refusal(req), nil
		}
		if len(r.Ignore) > 0 {
			if err := f.removeHeaders(req, r.Ignore); err != nil {
				return nil, err
			}
		}
	}
	resp, err := f.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	status := resp.StatusCode
	if status/100 == 2 {
		status = http.StatusOK
	}
	for _, r := range replies {
		switch {
		case r.Instead != 0 && r.Instead != status:
		case r.Status != 0:
			_ = resp.Body.Close()
			return r.refusal(req), nil
		case r.Edit != nil:
			r.Edit(resp)
		}
	}
	return resp, nil
}

func (r Reply) refusal(req *http.Request) *http.Response {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/xml")
	w.Header().Set("X-Amz-Request-Id", "imitated")
	w.WriteHeader(r.Status)
	if req.Method != http.MethodHead {
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", r.Code,
			html.EscapeString(r.Message))
	}
	return w.Result()
}

// removeHeaders signs the request again as the same account, so that its policy still applies.
func (f *Front) removeHeaders(req *http.Request, names []string) error {
	access := accessKey(req)
	for _, name := range names {
		req.Header.Del(name)
	}
	keys := aws.Credentials{AccessKeyID: access, SecretAccessKey: f.s3.SecretOf(access)}
	return v4.NewSigner().SignHTTP(req.Context(), keys, req, req.Header.Get("X-Amz-Content-Sha256"), "s3",
		"us-east-1", time.Now(), func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
}

func accessKey(req *http.Request) string {
	_, scope, _ := strings.Cut(req.Header.Get("Authorization"), "Credential=")
	access, _, _ := strings.Cut(scope, "/")
	return access
}
