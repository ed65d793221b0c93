package doctor

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

const byteOrderMark = "\ufeff"

// startFault is a set of flags with which etcd exits, and the diagnosis of its whole log.
type startFault struct{ name, flags, ids string }

func startFaults(t *testing.T, s *secured) []startFault {
	key, der := s.ca.KeyPEM(t), string(s.signer.Leaf.Raw)
	const badPair, badCA = "client-tls-files key-pair", "ca-file client-tls-files"
	return []startFault{
		{"wrong key", "--key-file=" + written(t, key), badPair},
		{"encrypted key", "--key-file=" + written(t, asPEM("ENCRYPTED PRIVATE KEY", "ciphertext")), badPair},
		{"BOM", "--cert-file=" + written(t, byteOrderMark+content(t, s.server.Cert)), badPair},
		{"DER", "--cert-file=" + written(t, der), badPair},
		{"missing key", "--key-file=/nonexistent", "client-tls-files file-missing"},
		{"key in the bundle", "--trusted-ca-file=" + written(t, content(t, s.ca.File)+key), badCA},
		{
			"trust settings",
			"--trusted-ca-file=" + written(t, asPEM("TRUSTED CERTIFICATE", der+"0\x00")), badCA,
		},
		{"wrong peer key", "--peer-key-file=" + written(t, key), "key-pair peer-tls-files"},
		{"no files", "--cert-file= --key-file=", "tls-files-unset"},
		{"no peer files", "--peer-cert-file= --peer-key-file=", "peer-tls-files tls-files-unset"},
		{"CBC only", "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "tls-flags"},
		{"unknown suite", "--cipher-suites=NONE", "flags"},
		{"TLS 1.1", "--tls-min-version=TLS1.1", "flags tls-flags"},
		{
			"suites with 1.3",
			"--tls-min-version=TLS1.3 --cipher-suites=TLS_AES_128_GCM_SHA256", "flags tls-flags",
		},
	}
}

// TestTLSStart diagnoses an etcd that exits on its TLS settings, often after reporting that it is ready.
func TestTLSStart(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string) {
		s := newSecured(t, version)
		good, history := s.extra, ""
		for _, f := range startFaults(t, s) {
			t.Run(f.name, func(t *testing.T) {
				s.extra = slices.Concat(good, strings.Fields(f.flags))
				log := content(t, ends(t, s.start(t)))
				if history += log; fatalIDs(read(t, log)) != f.ids {
					t.Errorf("found %q, want %q", fatalIDs(read(t, log)), f.ids)
				}
			})
		}
		// A bundle with a byte order mark is empty: etcd starts, and refuses every client.
		s.extra = append(good, "--trusted-ca-file", written(t, byteOrderMark+content(t, s.ca.File)))
		p, a := s.start(t), s.newAttempt(t)
		a.sign(t)
		lab.Eventually(t, time.Minute, "etcd serves, and refuses a client", func() error {
			_ = a.write(t)
			log := content(t, p.Log)
			if left := fatalIDs(read(t, history+log)); left != "" {
				return errors.New(left)
			}
			return verdict{"rejected connection…unknown authority", "certificate-authority"}.check(t, log)
		})
	})
}

// fatalIDs returns the fatal problems that are not over.
func fatalIDs(r *Report) string {
	r.Found = slices.DeleteFunc(r.Found, func(f Found) bool { return f.Over || f.Severity != Fatal })
	return strings.Join(slices.Sorted(slices.Values(ids(r))), " ")
}

// startAPIServer runs a kube-apiserver with a client certificate for etcd. page returns a page or its error.
func (s *secured) startAPIServer(t *testing.T, client lab.Pair) (p *lab.Process, page func(string) string) {
	addr := lab.FreeAddr(t)
	ip, port, _ := net.SplitHostPort(addr)
	own := s.ca.IssueFor(t, "apiserver-"+port, time.Now().Add(lab.Valid), ip)
	p = lab.Start(t, "kube-apiserver", exec.Command(lab.KubeTool(t, "kube-apiserver"),
		"--bind-address", ip, "--secure-port", port, "--advertise-address=192.0.2.1",
		"--etcd-servers", "https://"+s.client, "--etcd-cafile", s.ca.File, "--etcd-certfile", client.Cert,
		"--etcd-keyfile", client.Key, "--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file", own.Key, "--service-account-signing-key-file", own.Key,
		"--service-cluster-ip-range=10.96.0.0/16", "--tls-cert-file", own.Cert,
		"--tls-private-key-file", own.Key, "--client-ca-file", s.ca.File, "--watch-cache=false"))
	t.Cleanup(p.Kill)
	web := http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: lab.ClientTLS(t, s.ca, own),
	}}
	return p, func(path string) string {
		resp, err := web.Get("https://" + addr + path)
		if err != nil {
			return err.Error()
		}
		defer func() { _ = resp.Body.Close() }()
		body, _ := io.ReadAll(resp.Body)
		return string(body)
	}
}

// TestTLSAPIServer diagnoses the log and the pages of a real kube-apiserver.
func TestTLSAPIServer(t *testing.T) {
	lab.System(t)
	eachVersion(t, func(t *testing.T, version string) {
		if version != "3.6" && !lab.Soaking() {
			t.Skip("the texts are the API server's; make soak runs every version of etcd")
		}
		s := newSecured(t, version)
		etcd, client := s.start(t), s.ca.Issue(t, "client", time.Now().Add(lab.Valid))
		s.awaitWrite(t)
		refused, _ := s.startAPIServer(t, expired(t, s.ca))
		running, page := s.startAPIServer(t, client)
		lab.Eventually(t, 3*time.Minute, "the API server is ready", func() error {
			if got := page("/readyz"); got != "ok" {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
		verdict{"error creating storage factory: context deadline", "etcd-unreachable"}.await(t, refused)

		t.Run("expired client", func(t *testing.T) {
			replacePair(t, client, expired(t, s.ca))
			etcd.Kill()
			defer s.start(t).Kill()
			verdict{
				"error reading server preface: remote error: tls: expired certificate",
				"apiserver-certificate certificate-expired etcd-unreachable",
			}.await(t, running)
		})

		other := lab.NewCA(t)
		replace(t, s.ca.File, content(t, s.ca.File)+content(t, other.File))
		replacePair(t, s.server, other.Issue(t, "server", time.Now().Add(lab.Valid)))
		s.start(t)
		verdict{
			"createTransport failed…authentication handshake failed: tls: failed to verify certificate",
			"apiserver-ca certificate-authority etcd-unreachable",
		}.await(t, running)
		lab.Eventually(t, time.Minute, "the API server is not ready", func() error {
			return errors.Join(verdict{"[-]etcd failed", "etcd-unreachable"}.check(t, page("/readyz")),
				verdict{"error getting data from etcd", "etcd-unreachable"}.check(t, page("/readyz/etcd")))
		})
	})
}
