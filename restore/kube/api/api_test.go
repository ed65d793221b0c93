package api

// The servers here are hostile ones. integration/kubedrill tests the client against real API servers.

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"etcd-steward/integration/forge"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
)

var (
	authority = forge.New("kubernetes", nil, forge.CA)
	pods      = kube.Type{Version: "v1", Kind: "Pod", Resource: "pods", Namespaced: true}
)

func writeKubeconfig(t *testing.T, path, server string, user *forge.Cert) string {
	t.Helper()
	auth := &clientcmdapi.AuthInfo{Token: "secret"}
	if user != nil {
		auth.ClientCertificateData, auth.ClientKeyData = []byte(user.PEM()), []byte(user.KeyPEM())
	}
	if err := clientcmd.WriteToFile(clientcmdapi.Config{
		Clusters: map[string]*clientcmdapi.Cluster{
			"c": {Server: server, CertificateAuthorityData: []byte(authority.PEM())},
		},
		AuthInfos:      map[string]*clientcmdapi.AuthInfo{"u": auth},
		Contexts:       map[string]*clientcmdapi.Context{"main": {Cluster: "c", AuthInfo: "u"}},
		CurrentContext: "main",
	}, path); err != nil {
		t.Fatal(err)
	}
	return path
}

// serveAs starts a server with a certificate for name, and returns a client that was told its address.
func serveAs(t *testing.T, issuer *forge.Cert, name string, h http.HandlerFunc) *Client {
	t.Helper()
	cert := forge.New(name, issuer, forge.For(name))
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.TLS = &tls.Config{
		MinVersion:   tls.VersionTLS12,
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: cert.Key}},
	}
	s.StartTLS()
	t.Cleanup(s.Close)
	file := writeKubeconfig(t, filepath.Join(t.TempDir(), "config"), "https://balancer.invalid:6443", nil)
	return forge.Must(forge.Must(Connect(Options{Kubeconfig: file})).At(s.Listener.Addr().String()))
}

func TestTokenGoesOnlyToAPIServers(t *testing.T) {
	for _, c := range []struct {
		name   string
		issuer *forge.Cert
		want   bool
	}{
		{serviceName, authority, true},
		{"balancer.invalid", authority, true},
		{"127.0.0.1", authority, false}, // a kubelet
		{serviceName, forge.New("other", nil, forge.CA), false},
	} {
		var got atomic.Bool
		client := serveAs(t, c.issuer, c.name, func(w http.ResponseWriter, r *http.Request) {
			got.Store(r.Header.Get("Authorization") == "Bearer secret")
			w.Header().Set("Content-Type", asJSON)
			_, _ = w.Write(forge.Must(io.ReadAll(r.Body)))
		})
		missing, err := client.Missing(t.Context(), []Access{{Verb: "get", Resource: "pods"}})
		if got.Load() != c.want || (len(missing) == 1) != c.want {
			t.Errorf("%s: got the token: %v, want %v (%v)", c.name, got.Load(), c.want, err)
		}
		if !c.want && !strings.Contains(fmt.Sprint(client.Explain(err)), "is not trusted") {
			t.Errorf("%s: %v", c.name, client.Explain(err))
		}
	}
}

func TestAtRejects(t *testing.T) {
	c := serveAs(t, authority, serviceName, nil)
	for _, address := range []string{"", "a", "a:1/b", "u@a:1", ":1", "[fe80::1%eth0]:1", "a:1?b"} {
		if _, err := c.At(address); err == nil {
			t.Errorf("address %q was accepted", address)
		}
	}
	c.config.Insecure = true
	if _, err := c.At("a:1"); !errors.Is(err, ErrUnverified) {
		t.Errorf("without verification: %v", err)
	}
}

func TestReadWithoutRetries(t *testing.T) {
	for _, code := range []int{http.StatusTooManyRequests, http.StatusFound} {
		var n atomic.Int32
		c := serveAs(t, authority, serviceName, func(w http.ResponseWriter, _ *http.Request) {
			n.Add(1)
			w.Header().Set("Retry-After", "0")
			w.Header().Set("Location", "/elsewhere")
			http.Error(w, "\x1b[2Jbusy", code)
		})
		_, err := c.WithoutRetries().List(t.Context(), pods, ListOptions{}, nil)
		if n.Load() != 1 || err == nil || strings.Contains(err.Error(), "\x1b") ||
			apierrors.IsTooManyRequests(err) != (code == http.StatusTooManyRequests) {
			t.Errorf("status %d: %d requests, %q", code, n.Load(), err)
		}
	}
}

func TestRepeatedPageEnds(t *testing.T) {
	c := serveAs(t, authority, serviceName, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"metadata":{"continue":"x"},"items":[null,{}]}`)
	})
	_, err := c.List(t.Context(), pods, ListOptions{}, func(*unstructured.Unstructured) error { return nil })
	if !strings.Contains(fmt.Sprint(err), "repeats a page") {
		t.Error(err)
	}
}

func TestNamesStayInTheirSegment(t *testing.T) {
	c := serveAs(t, authority, serviceName, func(w http.ResponseWriter, r *http.Request) {
		if strings.Count(filepath.Clean(r.URL.Path), "/") != 6 || r.URL.RawQuery != "" {
			t.Errorf("request for %s", r.URL)
		}
		http.NotFound(w, r)
	})
	for _, name := range []string{"", ".", "..", "../secrets/a", "a/exec?command=sh", "a%2Fexec", "a#b"} {
		if _, err := c.Get(t.Context(), pods, name, name); !apierrors.IsNotFound(err) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestFindKubeconfig(t *testing.T) {
	home, admin := t.TempDir(), filepath.Join(t.TempDir(), "admin.conf")
	own := filepath.Join(home, ".kube", "config")
	t.Setenv("HOME", home)
	t.Setenv("KUBECONFIG", "")
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	defer func(before []string) { adminKubeconfigs = before }(adminKubeconfigs)
	adminKubeconfigs = []string{admin}
	expect := func(o Options, want string) {
		t.Helper()
		c, err := Connect(o)
		got := fmt.Sprintf("%v; %s", err, fail.AdviceOf(err).String())
		if err == nil {
			got = c.Server() + " " + c.Kubectl("get").String()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%+v: got %q, want %q", o, got, want)
		}
	}
	expect(Options{}, "no kubeconfig found")
	expect(Options{Kubeconfig: admin}, "no such file")
	writeKubeconfig(t, own, "https://own", forge.New("me", authority, forge.Days(-9, -2)))
	expect(Options{}, own+" expired at")
	writeKubeconfig(t, admin, "https://admin", nil)
	expect(Options{}, "https://admin kubectl --kubeconfig "+admin+" get")
	writeKubeconfig(t, own, "https://own", forge.New("me", authority))
	expect(Options{}, "https://own kubectl get")
	expect(Options{Master: true}, "https://admin")
	expect(Options{Context: "main"}, "https://own kubectl --context main get")
	expect(Options{Context: "typo"}, "; kubectl config get-contexts")
	if os.Chown(own, 4711, 4711) == nil {
		expect(Options{}, "https://admin")
		expect(Options{Kubeconfig: own}, "https://own")
	}
	t.Setenv("KUBECONFIG", "/absent:"+admin)
	expect(Options{}, "https://admin kubectl get")
}
