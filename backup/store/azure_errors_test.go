package store_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// wantAzureFailure checks the kind and the hint, and that neither has a secret or speaks of S3.
func wantAzureFailure(t *testing.T, err error, kind store.Kind, text, hint string) {
	t.Helper()
	wantKind(t, err, kind, text)
	all := fmt.Sprintf("%v; %s", err, store.HintFor(err))
	if !strings.Contains(store.HintFor(err).String(), hint) || strings.Contains(all, "\n") {
		t.Errorf("got %q, want one line and the hint %q", all, hint)
	}
	for _, word := range []string{mockSignature, mockKey, "s3.", "S3", "bucket,", "AWS"} {
		if strings.Contains(all, word) {
			t.Errorf("%q has %q", all, word)
		}
	}
}

func TestAzureRefusals(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status       int
		code, secret string
		skew         time.Duration
		kind         store.Kind
		text, hint   string
		attempts     int32
	}{
		{403, "AuthenticationFailed", mockKey, 0, store.BadCredentials, "Why. (HTTP 403, request r-1)", "renew", 1},
		{403, "AuthenticationFailed", mockKey, time.Hour, store.ClockSkew, "differ by 1h", "timedatectl", 1},
		{403, "AuthenticationFailed", mockToken, time.Hour, store.BadCredentials, "Why.", "renew", 1},
		{403, "AuthenticationFailed", mockToken + "&se=2020-01-02", 0, store.BadCredentials, "expired at 2020-01-02", "renew", 1},
		{403, "AuthorizationFailure", mockToken + "&st=2999-01-02T03:04Z", 0, store.BadCredentials, "not valid before", "renew", 1},
		{403, "AuthorizationPermissionMismatch", mockToken, 0, store.Denied, "Why.", "grant", 1},
		{403, "AuthorizationFailure", mockKey, 0, store.Denied, "Why.", "firewall", 1},
		{404, "ContainerNotFound", mockToken, 0, store.NoBucket, "Why.", "create the container", 1},
		{409, "BlobArchived", mockToken, 0, store.Unreadable, "Why.", "rehydrate", 1},
		{409, "BlobImmutableDueToPolicy", mockToken, 0, store.Locked, "Why.", "immutability", 1},
		{412, "LeaseIdMissing", mockToken, 0, store.Locked, "Why.", "lease", 1},
		{400, "InvalidUri", mockToken, 0, store.Invalid, "Why.", "azure.endpoint", 1},
		{503, "ServerBusy", mockToken, 0, store.Unavailable, "after 10 attempts", "load", 10},
		{500, "OperationTimedOut", mockToken, 0, store.Unavailable, "after 10 attempts", "load", 10},
	} {
		var requests atomic.Int32
		s := open(t, azureAt(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			w.Header().Set("Date", time.Now().Add(c.skew).UTC().Format(http.TimeFormat))
			refuse(w, r, c.status, c.code)
		}), c.secret))
		_, err := s.Get(t.Context(), "a.zst", 0, -1)
		wantAzureFailure(t, err, c.kind, c.text, c.hint)
		if requests.Load() != c.attempts {
			t.Errorf("%s: %d requests, want %d", c.code, requests.Load(), c.attempts)
		}
		for op, err := range everything(t, s) {
			if c.kind == store.Locked && op == "put" { // an exclusive create has met the blob
				wantKind(t, err, store.Exists)
				continue
			}
			wantAzureFailure(t, err, c.kind, c.code, c.hint)
		}
	}
}

// TestAzureOtherServers checks answers that are not Azure's, and that no failed connection shows the token.
func TestAzureOtherServers(t *testing.T) {
	t.Parallel()
	secure := httptest.NewTLSServer(http.NotFoundHandler())
	defer secure.Close()
	for _, c := range []struct {
		status     int
		endpoint   string
		kind       store.Kind
		text, hint string
	}{
		{200, "", store.Unreachable, "not Azure Blob Storage", "curl"},
		{404, "", store.Unreachable, "not Azure Blob Storage", "curl"},
		{302, "", store.Unreachable, "redirected to", "curl"},
		{502, "", store.Unavailable, "HTTP 502", "load"},
		{0, "http://" + lab.NoListener, store.Unreachable, "refused", "azure.endpoint"},
		{0, secure.URL, store.Untrusted, "certificate", "add the server's CA"},
	} {
		cfg := azureAt(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", "http://login.invalid/?to="+r.URL.RawQuery)
			w.WriteHeader(c.status)
			fmt.Fprint(w, "no access to ", r.URL)
		}), mockToken)
		if c.endpoint != "" {
			cfg.Azure.Endpoint = c.endpoint
		}
		if printed := fmt.Sprintf("%v %+v %#v", cfg, cfg, cfg); strings.Contains(printed, mockSignature) {
			t.Errorf("the configuration prints as %s", printed)
		}
		for _, err := range everything(t, open(t, cfg)) {
			wantAzureFailure(t, err, c.kind, c.text, c.hint)
		}
	}
}

// TestAzureEmptyAnswer checks that only a list of blobs can say that there are none.
func TestAzureEmptyAnswer(t *testing.T) {
	t.Parallel()
	server := newMockAzure()
	server.before = func(http.ResponseWriter, *http.Request) bool { return true }
	var last error
	for _, last = range open(t, azureAt(t, server, mockKey)).List(t.Context(), "", "") {
	}
	wantAzureFailure(t, last, store.Invalid, "no list of blobs", "azure.endpoint")
}

func TestAzureProbe(t *testing.T) {
	t.Parallel()
	server := newMockAzure()
	s := open(t, azureAt(t, server, mockKey))
	want := "exclusive create yes (also multipart), compare-and-swap yes, SHA-256 NO, versioning unknown, " +
		"object lock unknown"
	if got, err := probe(t, s), store.ProbePaging(t.Context(), s, "p"); got != want || err != nil {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	server.before = func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("X-Ms-Is-Hns-Enabled", "true")
		return false
	}
	_, err := store.Probe(t.Context(), s, "p")
	wantAzureFailure(t, err, store.Unsupported, "hierarchical namespace", "without a hierarchical")
}

// TestAzureRenewal checks that a running store takes a new secret from its file.
func TestAzureRenewal(t *testing.T) {
	t.Parallel()
	server := newMockAzure()
	server.before = func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Get("sig") != "new+=" {
			refuse(w, r, 403, "AuthenticationFailed")
			return true
		}
		return false
	}
	cfg := azureAt(t, server, mockToken)
	s := open(t, cfg)
	for _, c := range []struct {
		text string
		want store.Kind
	}{{"sv=1&si", store.BadCredentials}, {"?sv=1&sig=new%2B%3D\r\n", ""}} {
		if err := os.WriteFile(cfg.Azure.SASTokenFile, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Put(t.Context(), "a", src(nil), store.PutOptions{}); store.KindOf(err) != c.want {
			t.Errorf("with %q: got %v, want the kind %q", c.text, err, c.want)
		}
	}
}

// inMemory answers every request itself, so that no address is dialled.
type inMemory struct{ http.HandlerFunc }

func (m inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w, served := httptest.NewRecorder(), r.Clone(r.Context())
	served.Header = http.Header{}
	for name, values := range r.Header { // as a server spells them
		served.Header[http.CanonicalHeaderKey(name)] = values
	}
	if served.Body == nil {
		served.Body = http.NoBody
	}
	m.ServeHTTP(w, served)
	answer := w.Result()
	answer.Request = r
	return answer, nil
}

// withIdentity returns a store whose token service fails with these statuses first.
func withIdentity(t *testing.T, kind, client string, failures ...int) store.Store {
	t.Helper()
	blobs, cfg := newMockAzure(), store.Config{URL: "az://backups"}
	cfg.Azure.AzureSettings = store.AzureSettings{Account: "account", Identity: kind, ClientID: client}
	serve := func(w http.ResponseWriter, r *http.Request) {
		const tenant = "https://login.invalid/tenant"
		switch {
		case r.URL.Host == "account.blob.core.windows.net" && r.Header.Get("Authorization") == "Bearer of-"+client:
			blobs.ServeHTTP(w, r)
		case strings.HasSuffix(r.URL.Path, "/openid-configuration"):
			fmt.Fprintf(w, `{"token_endpoint":"%s/token","authorization_endpoint":"%[1]s/a","issuer":"%[1]s/v2.0"}`, tenant)
		case !strings.HasSuffix(r.URL.Path, "/token"),
			(r.FormValue("client_assertion") == "jwt") != (kind == store.AzureWorkloadIdentity):
			t.Errorf("%s: unexpected request to %s", kind, r.URL)
		case len(failures) > 0:
			w.WriteHeader(failures[0])
			failures = failures[1:]
			fmt.Fprint(w, `{"error":"invalid_request","error_description":"No such identity."}`)
		default:
			fmt.Fprintf(w, `{"access_token":"of-%s","expires_in":3600,"token_type":"Bearer"}`, r.FormValue("client_id"))
		}
	}
	cfg.S3.BackoffMax = time.Millisecond
	cfg.S3.Transport = func(http.RoundTripper) http.RoundTripper { return inMemory{serve} }
	return open(t, cfg)
}

func TestAzureIdentities(t *testing.T) {
	cfg := store.Config{URL: "az://backups"}
	cfg.Azure.AzureSettings = store.AzureSettings{
		Account: "account", Identity: store.AzureWorkloadIdentity, ClientID: "c",
	}
	t.Setenv("AZURE_FEDERATED_TOKEN_FILE", "")
	_ = os.Unsetenv("AZURE_FEDERATED_TOKEN_FILE")
	_, err := store.Open(t.Context(), cfg)
	wantAzureFailure(t, err, store.BadCredentials, "no token file", "azure.workload.identity/use")

	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("jwt"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AZURE_FEDERATED_TOKEN_FILE", file)
	t.Setenv("AZURE_TENANT_ID", "tenant")
	t.Setenv("AZURE_AUTHORITY_HOST", "https://login.invalid/")
	for kind, c := range map[string]struct{ text, hint string }{
		store.AzureWorkloadIdentity: {"No such identity", "federated"},
		store.AzureManagedIdentity:  {"isn't assigned", "assign"},
	} {
		// The SDK keeps the tokens of a client for the whole process.
		s := withIdentity(t, kind, fmt.Sprint(time.Now().UnixNano()), 400, 429, 503)
		_, err := s.Put(t.Context(), "a", src(nil), store.PutOptions{})
		wantAzureFailure(t, err, store.BadCredentials, c.text, c.hint)
		if _, err := s.Put(t.Context(), "a", src(nil), store.PutOptions{IfAbsent: true}); err != nil {
			t.Errorf("%s, after a busy token service: %v", kind, err)
		}
	}
}
