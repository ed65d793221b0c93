package lab

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// Client connects to all members until the test ends.
func (c *Cluster) Client(t T) *clientv3.Client {
	return c.client(t, clientv3.Config{Endpoints: c.Endpoints()})
}

// ClientOf connects to these members alone.
func (c *Cluster) ClientOf(t T, members ...int) *clientv3.Client {
	var cfg clientv3.Config
	for _, i := range members {
		cfg.Endpoints = append(cfg.Endpoints, c.Endpoint(i))
	}
	if c.login {
		cfg.Username, cfg.Password, cfg.DialTimeout = "root", RootPassword, time.Minute
	}
	return c.client(t, cfg)
}

// RequireLogin turns authentication on. From then on, ClientOf logs in as root.
func (c *Cluster) RequireLogin(t T) {
	EnableAuth(t, c.Client(t))
	c.login = true
}

// ClientAs connects to all members as a user.
func (c *Cluster) ClientAs(t T, user, password string) *clientv3.Client {
	return c.client(t, clientv3.Config{
		Endpoints: c.Endpoints(), Username: user, Password: password,
		DialTimeout: 30 * time.Second,
	})
}

func (c *Cluster) client(t T, cfg clientv3.Config) *clientv3.Client {
	t.Helper()
	cfg.TLS, cfg.Logger = c.TLSConfig(t), zap.NewNop()
	cfg.DialOptions = append(cfg.DialOptions, Again(), redialSoon(), grpc.WithNoProxy())
	cli, err := clientv3.New(cfg)
	if err != nil {
		t.Fatalf("connect to %v: %v", cfg.Endpoints, err)
	}
	t.Cleanup(func() { _ = cli.Close() })
	return cli
}

// TLSConfig is what a client needs; nil without TLS.
func (c *Cluster) TLSConfig(t T) *tls.Config {
	t.Helper()
	if c.CA == nil {
		return nil
	}
	return ClientTLS(t, c.CA, c.Pair)
}

// ClientTLS is the configuration of a client that trusts ca and shows pair.
func ClientTLS(t T, ca *CA, pair Pair) *tls.Config {
	t.Helper()
	pem, err := os.ReadFile(ca.File)
	if err != nil {
		t.Fatalf("read the CA: %v", err)
	}
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	cfg.RootCAs.AppendCertsFromPEM(pem)
	if pair != (Pair{}) {
		cert, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			t.Fatalf("read the client's certificate: %v", err)
		}
		cfg.Certificates = []tls.Certificate{cert}
	}
	return cfg
}
