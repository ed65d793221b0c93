package renew

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// firstPair returns the pair of the first role that has one, or nil.
func (s *Site) firstPair(roles ...certfile.Role) *pair {
	for _, r := range roles {
		if i := slices.IndexFunc(s.pairs, func(p *pair) bool { return p.Has(r) }); i >= 0 {
			return s.pairs[i]
		}
	}
	return nil
}

func (s *Site) peerPair() *pair { return s.firstPair(certfile.PeerClient, certfile.Peer) }

func (s *Site) clientPair() *pair {
	return s.firstPair(certfile.APIServer, certfile.Admin, certfile.Daemon, certfile.Gateway, certfile.Server)
}

// credentialOf returns the prepared certificate of a pair, else the one on disk, else an empty one.
func (s *Site) credentialOf(p *pair) (c tls.Certificate) {
	switch {
	case p == nil:
	case p.next == nil:
		c, _ = rootdir.KeyPair(s.machine.Path(p.Cert), s.machine.Path(p.Key))
	default:
		c.PrivateKey, c.Leaf = p.next.key, p.next.chain[0]
		for _, one := range p.next.chain {
			c.Certificate = append(c.Certificate, one.Raw)
		}
	}
	return c
}

// lenientTLS shows a pair to any server, and passes the server's chain to seen. Nothing secret is sent on
// such a connection.
func (s *Site) lenientTLS(p *pair, seen func([]*x509.Certificate)) *tls.Config {
	cert := s.credentialOf(p)
	return &tls.Config{
		InsecureSkipVerify: true, //nolint:gosec // the server's certificate may have expired; see greetURL
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &cert, nil
		},
		VerifyConnection: func(c tls.ConnectionState) error { seen(c.PeerCertificates); return nil },
	}
}

// A greeting is the outcome of one request on a new connection.
type greeting struct {
	url    string
	served []*x509.Certificate
	err    error
	// rejected reports that the server showed its certificate, and then closed the connection.
	rejected bool
	// body is empty unless the server has no TLS, or a CA of this machine has signed its certificate.
	body  []byte
	clock *time.Duration // the server's minus this machine's
}

// greetTimeout is what an etcd costs that has had no quorum since it started: its client port is silent.
const greetTimeout = 4 * time.Second

// greetURL speaks HTTP/1.1, as the peer port requires.
func (s *Site) greetURL(ctx context.Context, url, path string, p *pair) greeting {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(url, "/")+path, nil)
	if err != nil {
		return greeting{url: url, err: err}
	}
	var served atomic.Value
	conf := s.lenientTLS(p, func(chain []*x509.Certificate) { served.Store(chain) })
	tr := &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true, TLSHandshakeTimeout: greetTimeout}
	resp, err := tr.RoundTrip(req)
	g := greeting{url: url, err: err}
	g.served, _ = served.Load().([]*x509.Certificate)
	if err != nil {
		if g.served != nil { // with --listen-client-http-urls, the client port speaks only gRPC
			a := probe.EndpointAccess{TLS: conf}
			e, _ := a.Parse(url)
			_, g.err = a.Handshake(ctx, e)
			slow, ok := errors.AsType[net.Error](g.err)
			g.rejected = g.err != nil && (!ok || !slow.Timeout())
		}
		return g
	}
	defer func() { _ = resp.Body.Close() }()
	if at, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		g.clock = new(time.Until(at))
	}
	if g.served == nil || slices.ContainsFunc(s.layout.Bundles(),
		func(file string) bool { return pki.AnchorsOf(g.served, s.bundles[file]) != nil }) {
		g.body, g.err = io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	}
	return g
}

func (s *Site) greetAll(ctx context.Context, urls []string, path string, p *pair) []greeting {
	all := make([]greeting, len(urls))
	var wg sync.WaitGroup
	for i, url := range urls {
		wg.Go(func() { all[i] = s.greetURL(ctx, url, path, p) })
	}
	wg.Wait()
	return all
}

// hasQuorum reports whether a member answers a linearizable read. A denied read has passed the quorum, too.
func hasQuorum(ctx context.Context, url string, conf *tls.Config) bool {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	a := probe.EndpointAccess{TLS: conf}
	e, err := a.Parse(url)
	if err != nil {
		return false
	}
	conn, err := a.Dial(e)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	_, err = pb.NewKVClient(conn).Range(clientv3.WithRequireLeader(ctx),
		&pb.RangeRequest{Key: []byte("etcd-steward/quorum"), CountOnly: true})
	return err == nil || probe.NeedsUser(probe.TranslateError(err))
}
