package renew

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"

	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki"
)

// Survey asks the cluster for its members and their clocks. If the access is not enough, as on an operator's
// laptop, it uses a certificate of the CA that exists only in memory.
func (b *Batch) Survey(ctx context.Context, a probe.Access) (*probe.View, error) {
	v, err := probe.Look(ctx, a, probe.Options{})
	if err != nil {
		return nil, err
	}
	b.view = *v
	if len(tlsFailures(v)) == 0 {
		return &b.view, nil
	}
	c, err := b.newCredential(pki.Profile{CommonName: "steward"}, "")
	if err != nil {
		return nil, err
	}
	if len(v.Agreed().Members) == 0 {
		a.TLS = presenting(c.Certificate, nil)
		a.TLS.InsecureSkipVerify, a.TLS.RootCAs = false, pki.Pool(b.CA.Cert)
		if v, err = probe.Look(ctx, a, probe.Options{}); err != nil {
			return nil, err
		}
		b.view = *v
	}
	// A wrong clock makes valid certificates look invalid. So the time, and only the time, is also taken from
	// servers that cannot be verified. They get no password.
	for _, failed := range tlsFailures(&b.view) {
		a = probe.Access{Timeout: a.Timeout, TLS: presenting(c.Certificate, nil)}
		a.Endpoints = []string{failed.Endpoint}
		if v, err = probe.Look(ctx, a, probe.Options{GivenOnly: true}); err != nil {
			return nil, err
		}
		failed.Clock, failed.ClockKnown = v.Answers[0].Clock, v.Answers[0].ClockKnown
	}
	return &b.view, nil
}

// tlsFailures returns the endpoints that have shown a certificate, but have not answered.
func tlsFailures(v *probe.View) (all []*probe.Answer) {
	for i, a := range v.Answers {
		if a.Err != nil && len(a.Certificates) > 0 && !a.ClockKnown {
			all = append(all, &v.Answers[i])
		}
	}
	return all
}

func (b *Batch) clientURLs() (all []string) {
	for _, a := range b.view.Answers {
		all = append(all, a.Endpoint)
	}
	return all
}

// presenting returns a configuration that shows a certificate even if the server names other CAs, and that
// does not verify the server. asked, if not nil, is set once the server has asked for the certificate.
func presenting(cert tls.Certificate, asked *bool) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true, //nolint:gosec // the server's certificate may be the one to repair
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if asked != nil {
				*asked = true
			}
			return &cert, nil
		},
	}
}

// A handshake is the verdict of a running etcd on a client's certificate.
type handshake struct {
	url      string
	shown    []*x509.Certificate // by the server, unverified; nil if it is unreachable
	err      error
	rejected bool
}

// handshakes shows a certificate to the https URLs among urls, all at once.
func handshakes(ctx context.Context, urls []string, cert tls.Certificate) (all []handshake) {
	for _, url := range slices.Compact(slices.Sorted(slices.Values(urls))) {
		if strings.HasPrefix(url, "https://") {
			all = append(all, handshake{url: url})
		}
	}
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i].present(ctx, cert) })
	}
	wg.Wait()
	return all
}

func (h *handshake) present(ctx context.Context, cert tls.Certificate) {
	asked := false
	a := probe.EndpointAccess{TLS: presenting(cert, &asked)}
	var e probe.Endpoint
	if e, h.err = a.Parse(h.url); h.err == nil {
		h.shown, h.err = a.Handshake(ctx, e)
	}
	// The peer port of etcd 3.5 answers only HTTP/1.1, and otherwise closes without an alert.
	if len(h.shown) > 0 && isClosed(h.err) && !strings.Contains(h.err.Error(), "remote error") {
		_, _, h.err = probe.Greet(ctx, h.url, presenting(cert, nil), a.Bound())
	}
	h.rejected = asked && isClosed(h.err)
}

// isClosed reports whether a connection has failed for another reason than a slow server.
func isClosed(err error) bool {
	var slow net.Error
	return err != nil && (!errors.As(err, &slow) || !slow.Timeout())
}
