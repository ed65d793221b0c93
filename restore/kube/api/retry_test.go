package api

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/integration/forge"
)

func TestRetriesAfter429(t *testing.T) {
	for _, c := range []struct {
		after          string
		busy, requests int32
	}{{"0", 3, 5}, {"0", 99, maxRetries + 2}, {"3600", 99, 2}} {
		var n atomic.Int32
		client := serveAs(t, authority, serviceName, func(w http.ResponseWriter, r *http.Request) {
			if w.Header().Set("Retry-After", c.after); n.Add(1) <= c.busy {
				http.Error(w, "busy", http.StatusTooManyRequests)
				return
			}
			w.Header().Set("Content-Type", asJSON)
			w.Write(forge.Must(io.ReadAll(r.Body)))
		})
		_, written := client.Missing(t.Context(), []Access{{Verb: "get", Resource: "pods"}})
		_, read := client.Raw(t.Context(), "/version")
		ok := c.busy < maxRetries
		if (written == nil) != ok || apierrors.IsTooManyRequests(read) == ok || n.Load() != c.requests {
			t.Errorf("%+v: %d requests; %v; %v", c, n.Load(), written, read)
		}
	}
}

func TestListContinuesAfter410(t *testing.T) {
	const expired = `{"kind":"Status","status":"Failure","code":410,"metadata":{"continue":"rest"}}`
	for _, c := range []struct {
		answer, want string
		every        int32
	}{{expired, "abab", 2}, {"gone", "abab", 2}, {"gone", "aa", 1}} {
		var n atomic.Int32
		client := serveAs(t, authority, serviceName, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.FormValue("continue") == "":
				io.WriteString(w, `{"metadata":{"continue":"next"},"items":[{"metadata":{"name":"a"}}]}`)
			case (n.Add(1)-1)%c.every == 0:
				http.Error(w, c.answer, http.StatusGone)
			default:
				io.WriteString(w, `{"items":[{"metadata":{"name":"b"}}]}`)
			}
		})
		got := ""
		_, a := client.List(t.Context(), pods, ListOptions{},
			func(u *unstructured.Unstructured) error { got += u.GetName(); return nil })
		_, b := client.ListMeta(t.Context(), pods, ListOptions{},
			func(m *metav1.PartialObjectMetadata) error { got += m.Name; return nil })
		if ok := c.every > 1; got != c.want || (a == nil) != ok || (b == nil) != ok {
			t.Errorf("%+v: got %q, %v, %v", c, got, a, b)
		}
	}
}

func TestOIDCTokenIsRefreshedAndSaved(t *testing.T) {
	token := "e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"exp":9999999999}`)) + ".x"
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", asJSON)
		fmt.Fprintf(w, `{"token_endpoint":"http://%s/token","access_token":"a","id_token":%q,"refresh_token":"second","saw":%q}`,
			r.Host, token, r.Header.Get("Authorization"))
	})
	issuer, server := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	defer issuer.Close()
	defer server.Close()
	file := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(file, fmt.Appendf(nil, `current-context: c
contexts: [{name: c, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {server: %q, insecure-skip-tls-verify: true}}]
users: [{name: u, user: {
  auth-provider: {name: oidc, config: {idp-issuer-url: %q, client-id: c, refresh-token: first}}}}]
`, server.URL, issuer.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	body, err := forge.Must(Connect(Options{Kubeconfig: file})).Raw(t.Context(), "/version")
	saved := string(forge.Must(os.ReadFile(file)))
	if !strings.Contains(string(body), "Bearer "+token) || !strings.Contains(saved, "refresh-token: second") {
		t.Errorf("got %s, %v, and the kubeconfig:\n%s", body, err, saved)
	}
}
