package pod

import (
	"cmp"
	"crypto/tls"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"

	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/probe"
)

// files returns those of etcd's client port, or with the prefix "peer-" those of its peer port.
func (e *etcd) files(prefix string) transport.TLSInfo {
	of := func(flag string) string { return e.settings[prefix+flag].Value }
	return transport.TLSInfo{
		CertFile: of("cert-file"), KeyFile: of("key-file"), TrustedCAFile: of("trusted-ca-file"),
		ClientCertFile: of("client-cert-file"), ClientKeyFile: of("client-key-file"),
		ClientCertAuth:     e.settings[prefix+"client-cert-auth"].On(),
		InsecureSkipVerify: of("cert-file") == "" && e.settings[prefix+"auto-tls"].On(), // as etcd does then
	}
}

type pairFiles struct{ cert, key string }

// clientPairs returns etcd's own certificates that may serve a client. A peer's certificate always does, so
// it comes first.
func (e *etcd) clientPairs() (all []pairFiles) {
	for _, f := range []transport.TLSInfo{e.files("peer-"), e.files("")} {
		if cert := cmp.Or(f.ClientCertFile, f.CertFile); cert != "" {
			all = append(all, pairFiles{cert, cmp.Or(f.ClientKeyFile, f.KeyFile)})
		}
	}
	return all
}

func (e *etcd) peerClientTLS() (*tls.Config, error) { return e.files("peer-").ClientConfig() }

func (e *etcd) peerServerTLS() (*tls.Config, error) {
	files := e.files("peer-")
	if !files.InsecureSkipVerify {
		return files.ServerConfig()
	}
	var hosts []string
	for _, raw := range conf.SplitList(e.value("listen-peer-urls")) {
		u, err := url.Parse(raw)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, u.Host)
	}
	const years = 1
	files, err := transport.SelfCert(zap.NewNop(), filepath.Join(e.own(), "tls"), hosts, years)
	if err != nil {
		return nil, err
	}
	return files.ServerConfig()
}

// access returns how the members at some client URLs are asked. What steward's configuration leaves open
// comes from etcd's own files.
func (e *etcd) access(configured probe.Access, endpoints []string) (probe.Access, error) {
	a := probe.Access{
		Endpoints: endpoints, Username: configured.Username, Password: configured.Password,
		Timeout: e.forSurvey(), DialOptions: configured.DialOptions,
	}
	isSecure := func(u string) bool { return strings.HasPrefix(u, "https://") }
	if !slices.ContainsFunc(endpoints, isSecure) {
		return a, nil
	}
	a.Endpoints = slices.DeleteFunc(slices.Clone(endpoints), func(u string) bool { return !isSecure(u) })
	server := e.files("")
	own, err := transport.TLSInfo{
		TrustedCAFile: server.TrustedCAFile, InsecureSkipVerify: server.InsecureSkipVerify,
	}.ClientConfig()
	if err != nil {
		return a, err
	}
	a.TLS = cmp.Or(configured.TLS, own).Clone()
	if a.TLS.RootCAs == nil {
		a.TLS.RootCAs, a.TLS.InsecureSkipVerify = own.RootCAs, own.InsecureSkipVerify
	}
	// Unless one is configured, the first is shown whose authority the server accepts.
	for _, files := range e.clientPairs() {
		pair, missing := tls.LoadX509KeyPair(files.cert, files.key)
		if missing == nil {
			a.TLS.Certificates = append(a.TLS.Certificates, pair)
		}
	}
	return a, nil
}
