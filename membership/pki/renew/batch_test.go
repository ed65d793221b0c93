package renew

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newBatch(t *testing.T, now time.Time) Batch {
	return Batch{CA: must(pki.NewAuthority("ca", "", time.Now(), 0)), Now: now, Daemon: noDaemon, Warn: t.Logf}
}

// TestIssuedForRealEtcd starts etcd with the files of a future member. It then issues their successors with
// nothing but the CA, as on an operator's laptop.
func TestIssuedForRealEtcd(t *testing.T) {
	lab.SkipShort(t)
	for _, version := range []string{"3.5", "3.6", "3.7"} {
		t.Run(version, func(t *testing.T) {
			ctx, dir, b := t.Context(), t.TempDir(), newBatch(t, time.Now())
			first := b
			first.Hosts, first.KeyType, first.CommonName = []string{"old.example"}, pki.P384, new("peers")
			if err := errors.Join(first.Member(ctx, "m1", MemberTarget{Dir: dir, Layout: "kubeadm"}),
				first.Client(ctx, "alice", dir), first.Write()); err != nil {
				t.Fatal(err)
			}
			urls := startEtcd(t, version, first.Issued)
			lab.Eventually(t, time.Minute, "etcd lists its members", func() error {
				if v := must(b.Survey(ctx, probe.Access{Endpoints: urls[:1]})); v.Agreed().Members == nil {
					return errors.New(v.Silence())
				}
				return nil
			})
			to := MemberTarget{Dir: filepath.Join(dir, "next"), Layout: "kubespray"}
			if err := errors.Join(b.Member(ctx, "m1", to), b.Write()); err != nil {
				t.Fatal(err)
			}
			next := must(tls.LoadX509KeyPair(b.Issued[0].Cert, b.Issued[0].Key))
			if c := next.Leaf; c.Subject.CommonName != "peers" ||
				!slices.Contains(c.DNSNames, "old.example") || pki.KeyTypeOf(c.PublicKey) != pki.P384 {
				t.Errorf("the successor is %+v", b.Issued[0])
			}

			b.CA = newBatch(t, b.Now).CA // of the same name
			foreign := handshakes(ctx, urls,
				must(b.newCredential(pki.Profile{Old: next.Leaf}, "")).Certificate)
			for i, own := range handshakes(ctx, urls, next) {
				if own.err != nil || !foreign[i].rejected {
					t.Errorf("%s: own CA: %v; another CA: %v", own.url, own.err, foreign[i].err)
				}
			}
			if err := b.Member(ctx, "m1", to); !strings.Contains(fail.AdviceOf(err).String(), "tls rotate ca") {
				t.Errorf("another CA: %v", err)
			}
		})
	}
}

// startEtcd returns the client URL and the peer URL, once etcdctl has written with the last certificate.
func startEtcd(t *testing.T, version string, issued []Certificate) []string {
	server, peer, client := issued[0], issued[1], issued[len(issued)-1]
	url, peerURL := "https://"+lab.FreeAddr(t), "https://"+lab.FreeAddr(t)
	lab.Start(t, "etcd", exec.CommandContext(t.Context(), lab.Tool(t, "etcd-"+version), "--name=m1",
		"--data-dir", t.TempDir(), "--unsafe-no-fsync", "--initial-cluster=m1="+peerURL,
		"--listen-client-urls", url, "--advertise-client-urls", url,
		"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL,
		"--cert-file", server.Cert, "--key-file", server.Key, "--trusted-ca-file", server.CA,
		"--peer-cert-file", peer.Cert, "--peer-key-file", peer.Key, "--peer-trusted-ca-file", peer.CA,
		"--peer-cert-allowed-cn=peers"))
	lab.Eventually(t, time.Minute, "etcdctl writes", func() error {
		return exec.CommandContext(t.Context(), lab.Tool(t, "etcdctl"), "--endpoints", url, "--cacert",
			client.CA, "--cert", client.Cert, "--key", client.Key, "put", "a", "b").Run()
	})
	return []string{url, peerURL}
}

// TestSurveyFromThePast reads the clock of a server whose certificate is not yet valid here.
func TestSurveyFromThePast(t *testing.T) {
	tomorrow := time.Now().Add(24 * time.Hour)
	b := newBatch(t, tomorrow)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", tomorrow.UTC().Format(http.TimeFormat))
	}))
	c := must(b.newCredential(pki.Profile{Hosts: []string{"127.0.0.1"}, Server: true}, ""))
	s.TLS, s.EnableHTTP2 = &tls.Config{Certificates: []tls.Certificate{c.Certificate}}, true
	s.StartTLS()
	defer s.Close()
	b.Now = time.Now()
	v := must(b.Survey(t.Context(), probe.Access{Endpoints: []string{s.URL}, Timeout: time.Minute}))
	if a := v.Answers[0]; a.Err == nil || a.Clock.Round(time.Hour) != 24*time.Hour {
		t.Errorf("clock %v, error %v", a.Clock, a.Err)
	}
}

// noDaemon returns the daemon's clusters on a machine without steward.yaml.
func noDaemon(*host.Machine) []host.DaemonCluster { return []host.DaemonCluster{{Name: "main"}} }
