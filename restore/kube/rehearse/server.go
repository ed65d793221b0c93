package rehearse

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/internal/child"
	"etcd-steward/restore/kube/api"
)

// Limits for a server that hangs.
const (
	startLimit = 5 * time.Minute
	askLimit   = 10 * time.Second
	listLimit  = 30 * time.Minute // of one type
	askEvery   = 200 * time.Millisecond
)

var errNotReady = errors.New("scratch kube-apiserver is not ready")

// egress sends all connections to webhooks, aggregated APIs and nodes to a socket that does not exist.
const egress = `apiVersion: apiserver.k8s.io/v1beta1
kind: EgressSelectorConfiguration
egressSelections:
- {name: cluster, connection: &nowhere {proxyProtocol: HTTPConnect, transport: {uds: {udsName: nowhere}}}}
- {name: controlplane, connection: *nowhere}
`

const kubeconfig = `apiVersion: v1
kind: Config
current-context: drill
contexts: [{name: drill, context: {cluster: drill, user: drill}}]
clusters: [{name: drill, cluster: {server: "https://%s", certificate-authority-data: %s}}]
users: [{name: drill, user: {token: %s}}]
`

// flags are the same for all servers. Their paths are relative to the private directory.
var flags = []string{
	"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
	"--tls-cert-file=api.crt", "--tls-private-key-file=api.key",
	"--anonymous-auth=false", "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
	"--profiling=false",
	"--service-account-issuer=https://drill.invalid", "--service-account-key-file=api.key",
	"--service-account-signing-key-file=api.key", "--service-cluster-ip-range=10.0.0.0/24",
	"--egress-selector-config-file=egress.yaml", "--encryption-provider-config=encryption.json",
	// The server's own writes must not wait for webhooks, nor be refused by policies that need them.
	"--disable-admission-plugins=MutatingAdmissionWebhook,ValidatingAdmissionWebhook",
	"--watch-cache=false", "--etcd-compaction-interval=0", "--enable-priority-and-fairness=false",
	"--etcd-healthcheck-timeout=15s", "--etcd-readycheck-timeout=15s",
}

type server struct {
	process *child.Process
	client  *api.Client
}

// startServer returns a server that is ready, or errNotReady.
func startServer(ctx context.Context, o Options, prefix string, secrets []secret) (*server, error) {
	var free net.ListenConfig
	l, err := free.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	// If another user takes the port, the client refuses that server's certificate before it sends the token.
	address := l.Addr().String()
	if err := errors.Join(l.Close(), writeFiles(o.Dir, address, secrets)); err != nil {
		return nil, err
	}
	s := &server{}
	if s.client, err = api.Connect(api.Options{Kubeconfig: filepath.Join(o.Dir, "kubeconfig")}); err != nil {
		return nil, err
	}
	_, port, _ := strings.Cut(address, ":")
	s.process, err = child.Start(ctx, o.Dir, "kube-apiserver", append([]string{
		o.Program, "--secure-port=" + port, "--etcd-servers=" + o.EtcdURL, "--etcd-prefix=" + prefix,
	}, flags...), nil)
	if err != nil {
		return nil, err
	}
	if err := s.awaitReady(ctx); err != nil {
		s.process.Stop()
		return nil, err
	}
	return s, nil
}

func (s *server) awaitReady(ctx context.Context) error {
	late := time.After(startLimit)
	for {
		request, cancel := context.WithTimeout(ctx, askLimit)
		body, err := s.client.Raw(request, "/readyz")
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(askEvery):
		case <-ctx.Done():
			return ctx.Err()
		case <-late:
			return fmt.Errorf("%w after %v: %s%s", errNotReady, startLimit, failedChecks(body),
				s.process.LastWords())
		case <-s.process.Ended():
			if err := errors.Join(ctx.Err(), s.process.Starved()); err != nil {
				return fmt.Errorf("scratch kube-apiserver: %w", err)
			}
			words := s.process.LastWords()
			if strings.Contains(words, "address already in use") {
				return errors.New("scratch kube-apiserver: another process has taken its port")
			}
			return fmt.Errorf("%w: %s", errNotReady, words)
		}
	}
}

// failedChecks returns the names of the failed checks in an answer of /readyz.
func failedChecks(body []byte) (text string) {
	for line := range strings.Lines(string(body)) {
		if rest, failed := strings.CutPrefix(line, "[-]"); failed {
			name, _, _ := strings.Cut(rest, " ")
			text += name + " failed; "
		}
	}
	return text
}

// writeFiles writes the files that flags names, and the kubeconfig.
func writeFiles(dir, address string, secrets []secret) error {
	cert, key, err := newKeyPair()
	if err != nil {
		return fmt.Errorf("create a certificate: %w", err)
	}
	encryption, err := encryptionConfig(secrets)
	if err != nil {
		return err
	}
	token := rand.Text()
	for name, content := range map[string][]byte{
		"api.crt": cert, "api.key": key, "egress.yaml": []byte(egress), "encryption.json": encryption,
		"tokens.csv": []byte(token + ",drill,drill,system:masters\n"),
		"kubeconfig": fmt.Appendf(nil, kubeconfig, address, base64.StdEncoding.EncodeToString(cert), token),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// encryptionConfig returns an EncryptionConfiguration that reads all types with the secrets. Production's own
// file could name a key management service.
func encryptionConfig(secrets []secret) ([]byte, error) {
	type fields = map[string]any
	providers := []fields{{"identity": fields{}}}
	for _, s := range secrets {
		key := fields{"name": s.name, "secret": s.value}
		providers = append(providers, fields{s.provider: fields{"keys": []fields{key}}})
	}
	return json.Marshal(fields{
		"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
		"resources": []fields{{"resources": []string{"*.*"}, "providers": providers}},
	})
}

// newKeyPair returns a self-signed certificate for 127.0.0.1 and its key, as PEM.
func newKeyPair() (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(7 * 24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	template.Subject.CommonName = "steward drill"
	if cert, err = x509.CreateCertificate(rand.Reader, template, template, private.Public(),
		private); err != nil {
		return nil, nil, err
	}
	key, err = x509.MarshalECPrivateKey(private)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: key}), err
}
