package host

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"regexp"
	"strings"
	"time"

	"etcd-steward/internal/rootdir"
)

// ErrReadyzHidden is returned when an API server serves, but denies access to /readyz.
var ErrReadyzHidden = errors.New("access to /readyz is denied")

// securePorts are the defaults of --secure-port.
var securePorts = map[string]string{
	"kube-apiserver": "6443", "kube-controller-manager": "10257", "kube-scheduler": "10259",
}

// ControlPlaneURL returns where this machine reaches its own part of the control plane.
func ControlPlaneURL(w *Workload) string {
	at := w.Settings["bind-address"].Value
	if ip := net.ParseIP(at); ip == nil || ip.IsUnspecified() {
		at = "127.0.0.1"
	}
	return "https://" + net.JoinHostPort(at, cmp.Or(w.Settings["secure-port"].Value, securePorts[w.Program]))
}

// AskAPIServer returns nil if an API server is ready, which includes its check of etcd. If anonymous requests
// are denied, it authenticates with the server's own client certificate for kubelets.
func AskAPIServer(ctx context.Context, m *Machine, w *Workload) error {
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS12,
		// The certificate need not be valid for loopback: it must be that in the API server's file.
		InsecureSkipVerify: true, //nolint:gosec // see VerifyConnection
		VerifyConnection:   func(s tls.ConnectionState) error { return verifyOwn(m, w, s) },
	}
	if err := getPage(ctx, cfg.Clone(), ControlPlaneURL(w)+"/readyz"); !errors.Is(err, ErrReadyzHidden) {
		return err
	}
	cert, errCert := w.HostPath(w.Value("kubelet-client-certificate"))
	key, errKey := w.HostPath(w.Value("kubelet-client-key"))
	pair, err := rootdir.KeyPair(m.Path(cert), m.Path(key))
	if errors.Join(errCert, errKey, err) != nil {
		return ErrReadyzHidden
	}
	cfg.Certificates = []tls.Certificate{pair}
	return getPage(ctx, cfg, ControlPlaneURL(w)+"/readyz")
}

// AskController returns nil if a controller manager or a scheduler passes its health check. It sends no
// secret.
func AskController(ctx context.Context, w *Workload) error {
	cfg := &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: true, //nolint:gosec // these programs make a certificate in memory at each start
	}
	return getPage(ctx, cfg, ControlPlaneURL(w)+"/healthz")
}

// hiddenReady is how long an API server that hides /readyz must serve to count as ready. It begins to serve
// only after it has connected to etcd.
const hiddenReady = 15 * time.Second

// A ReadyPoller asks one API server repeatedly. The zero value is ready to use.
type ReadyPoller struct{ hiddenSince time.Time }

// Ask is like [AskAPIServer], but also accepts a server that has denied access for some time.
// One denial proves nothing: every API server denies access until it has loaded its RBAC roles.
func (p *ReadyPoller) Ask(ctx context.Context, m *Machine, w *Workload) error {
	err := AskAPIServer(ctx, m, w)
	switch {
	case !errors.Is(err, ErrReadyzHidden):
		p.hiddenSince = time.Time{}
	case p.hiddenSince.IsZero():
		p.hiddenSince = time.Now()
	case time.Since(p.hiddenSince) > hiddenReady:
		return nil
	}
	return err
}

var failedCheck = regexp.MustCompile(`\[-\][\w/-]+`)

func getPage(ctx context.Context, cfg *tls.Config, url string) error {
	client := &http.Client{
		Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: cfg},
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	switch res.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusUnauthorized, http.StatusForbidden:
		return ErrReadyzHidden
	}
	page, _ := io.ReadAll(io.LimitReader(res.Body, 16<<10)) // it only adds detail
	words := append([]string{res.Status}, failedCheck.FindAllString(string(page), 3)...)
	return fmt.Errorf("%s answers %s", url, strings.Join(words, " "))
}

// verifyOwn wants the certificate that an API server shows to be the one in its file.
func verifyOwn(m *Machine, w *Workload, s tls.ConnectionState) error {
	file := w.Settings["tls-cert-file"].Value
	if file == "" { // it has made one itself
		file = path.Join(cmp.Or(w.Settings["cert-dir"].Value, "/var/run/kubernetes"), "apiserver.crt")
	}
	outside, err := w.HostPath(file)
	if err != nil {
		return err
	}
	text, err := m.Tree().Read(outside)
	if err != nil {
		return err
	}
	block, _ := pem.Decode(text)
	if block == nil || len(s.PeerCertificates) == 0 || !bytes.Equal(block.Bytes, s.PeerCertificates[0].Raw) {
		return errors.New("the API server's certificate is not the one in " + outside)
	}
	return nil
}
