// Package api is the one client of Kubernetes API servers. It finds a kubeconfig, reads types and objects,
// and asks for permissions. Reads never accept cached data (resourceVersion=0). Retries are bounded: an API
// server that cannot decrypt a type answers 429 indefinitely. Errors work with apimachinery's api/errors.
package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

const (
	// requestTimeout is just above the API server's own, whose error says more.
	requestTimeout = 65 * time.Second
	// serviceName is in the certificate of every API server that pods can use.
	serviceName = "kubernetes.default.svc"
)

// ErrUnverified is returned by At if the kubeconfig does not verify servers.
var ErrUnverified = errors.New("the kubeconfig does not verify server certificates")

// A Client talks to the API servers behind one address. It is safe for concurrent use.
type Client struct {
	config  *rest.Config
	origin  origin
	server  *url.URL
	http    *http.Client
	dynamic *dynamic.DynamicClient
}

func newClient(config *rest.Config, from origin, transport http.RoundTripper) (*Client, error) {
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, err
	}
	c := &Client{config: config, origin: from, server: server, http: &http.Client{
		Transport: transport, Timeout: requestTimeout,
		// The transport adds credentials to every request, wherever a proxied kubelet redirects it.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	c.dynamic, err = dynamic.NewForConfigAndClient(config, c.http)
	return c, err
}

// Server returns the URL that the client talks to.
func (c *Client) Server() string { return strings.TrimSuffix(c.server.Redacted(), "/") }

// Kubeconfig returns the files that the credentials are from, or "" for those of a pod.
func (c *Client) Kubeconfig() string { return c.origin.path }

// Kubectl returns a command line that runs kubectl with the client's credentials. It quotes each argument.
func (c *Client) Kubectl(args ...string) hint.Text {
	return hint.F("{kubectl %s %s}", c.origin.kubectlFlags(), args).Reword(term.Clean)
}

// WithoutRetries returns a client whose reads fail at the first 429, for checks of the server itself.
func (c *Client) WithoutRetries() *Client {
	once, direct := *c, *c.http
	if patient, ok := direct.Transport.(*patientTransport); ok {
		direct.Transport = patient.next
	}
	once.http = &direct
	return &once
}

// At returns a client of the one API server at hostPort. The address need not be trustworthy: the certificate
// must be valid for kubernetes.default.svc, or for the kubeconfig's server. One for the address alone does
// not count, because kubelets get those from the same authority.
func (c *Client) At(hostPort string) (*Client, error) {
	if hostPort == c.server.Host {
		return c, nil
	}
	if !isHostPort(hostPort) {
		return nil, fmt.Errorf("invalid API server address %.80q: want HOST:PORT", hostPort)
	}
	if c.config.Insecure || c.server.Scheme != "https" {
		return nil, fmt.Errorf("cannot connect to %s: %w", hostPort, ErrUnverified)
	}
	var config *rest.Config
	var either eitherName
	for i, name := range [...]string{serviceName, cmp.Or(c.config.ServerName, c.server.Hostname())} {
		config = rest.CopyConfig(c.config)
		config.Host, config.ServerName = "https://"+hostPort, name
		var err error
		if either[i], err = rest.TransportFor(config); err != nil {
			return nil, fmt.Errorf("connect to %s: %w", hostPort, err)
		}
	}
	if _, patient := c.http.Transport.(*patientTransport); patient {
		return newClient(config, c.origin, &patientTransport{next: either})
	}
	return newClient(config, c.origin, either)
}

func isHostPort(s string) bool {
	if a, err := netip.ParseAddrPort(s); err == nil {
		return a.Addr().Zone() == ""
	}
	u, err := url.Parse("https://" + s)
	return err == nil && u.Host == s && u.Hostname() != "" && u.Port() != ""
}

// eitherName uses its second transport if the first one rejects the server's certificate.
type eitherName [2]http.RoundTripper

func (e eitherName) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := e[0].RoundTrip(req)
	if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); !rejected {
		return res, err
	}
	if req, err = rewound(req); err != nil {
		return nil, err
	}
	return e[1].RoundTrip(req)
}

// Resource returns the interface that writes objects of a type. The namespace is ignored for types that have
// none.
func (c *Client) Resource(t kube.Type, namespace string) dynamic.ResourceInterface {
	all := c.dynamic.Resource(schema.GroupVersionResource{
		Group: segment(t.Group), Version: segment(t.Version), Resource: segment(t.Resource),
	})
	if t.Namespaced {
		return all.Namespace(namespace)
	}
	return all
}

// segment keeps a name from a backup within one segment of a path.
func segment(name string) string {
	if name == "." || name == ".." {
		return "-"
	}
	return url.PathEscape(strings.ReplaceAll(name, "/", " "))
}

// Explain adds a hint to the error of a request. Errors that have one, and nil, stay unchanged.
func (c *Client) Explain(err error) error {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, unreachable := errors.AsType[*net.OpError](err)
	switch {
	case err == nil, !fail.AdviceOf(err).IsZero(), errors.Is(err, context.Canceled):
		return err
	case apierrors.IsUnauthorized(err):
		return fail.Hint(fmt.Errorf("the credentials of %s are expired or invalid: %w",
			cmp.Or(c.Kubeconfig(), "this pod"), err), renewHint)
	case apierrors.IsForbidden(err):
		return fail.Hint(err, hint.F("pass the --kubeconfig of an administrator; to list this user's permissions: %s",
			c.Kubectl("auth", "can-i", "--list")))
	case untrusted:
		return fail.Hint(fmt.Errorf("API server %s is not trusted: %w", c.Server(), err),
			hint.F("pass the --kubeconfig of this cluster; to see the current one: %s",
				c.Kubectl("config", "view", "--minify")))
	case unreachable:
		return fail.Hint(fmt.Errorf("API server %s is unreachable: %w", c.Server(), err),
			hint.F("check that kube-apiserver runs, and its etcd: {steward health}"))
	case apierrors.IsTooManyRequests(err), apierrors.IsInternalError(err), apierrors.IsTimeout(err),
		apierrors.IsServiceUnavailable(err):
		return fail.Hint(err, c.Kubectl("get", "--raw", "/readyz?verbose"))
	}
	return err
}

// withoutURL drops the URL from the error of a request. Callers name the object instead.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}
