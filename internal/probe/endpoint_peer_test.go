package probe_test

import (
	"os/exec"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// TestHandshakeWithPeer checks that the peer port of etcd 3.5 does not seem to reject a good certificate.
func TestHandshakeWithPeer(t *testing.T) {
	ca, addr, client := lab.NewCA(t), lab.FreeAddr(t), "http://"+lab.FreeAddr(t)
	until := time.Now().Add(lab.Valid)
	pair := ca.Issue(t, "peer", until)
	lab.Start(t, "etcd", exec.Command(lab.Tool(t, "etcd-3.5"), "--data-dir", t.TempDir(),
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", "https://"+addr, "--peer-trusted-ca-file", ca.File,
		"--peer-cert-file", pair.Cert, "--peer-key-file", pair.Key))
	handshake := func() error {
		a := probe.EndpointAccess{TLS: lab.ClientTLS(t, ca, pair)}
		_, err := a.Handshake(t.Context(), probe.Endpoint{Addr: addr, Secure: true})
		return err
	}
	lab.Eventually(t, time.Minute, "a handshake", handshake)
	if pair = lab.NewCA(t).Issue(t, "peer", until); handshake() == nil {
		t.Error("a certificate of another CA was accepted")
	}
}
