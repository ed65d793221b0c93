package store_test

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// impostor starts a server that gives the same answer to every request.
func impostor(t *testing.T, status int, header map[string]string, body string) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for name, value := range header {
			w.Header().Set(name, value)
		}
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestWhoAnswers checks that every operation recognizes a server that is not S3 at the first attempt. None of
// its answers may pass for a stored object.
func TestWhoAnswers(t *testing.T) {
	t.Parallel()
	html := map[string]string{"Content-Type": "text/html; charset=utf-8", "Server": "portal/1"}
	for _, c := range []struct {
		name, endpoint string
		kind           store.Kind
		text, hint     string
	}{
		{
			"login page", impostor(t, 200, html, "<html>Please log in</html>"), store.NotS3,
			"text/html from portal/1, HTTP 200", "s3.endpoint",
		},
		{
			"JSON", impostor(t, 200, map[string]string{"Content-Type": "application/json"},
				`{"health":"true"}`),
			store.NotS3, "application/json, HTTP 200", "s3.endpoint",
		},
		{"nothing", impostor(t, 200, nil, ""), store.NotS3, "HTTP 200", "s3.endpoint"},
		{
			"refusing proxy", impostor(t, 403, html, "<html>Blocked</html>"), store.NotS3,
			"text/html from portal/1, HTTP 403", "NO_PROXY",
		},
		{
			"body limit", impostor(t, 413, html, "<html>Too large</html>"), store.TooLarge, "HTTP 413",
			"client_max_body_size",
		},
		{
			"redirect",
			impostor(t, 302, map[string]string{"Location": "https://sso.example.org/login?token=hunter2"},
				""), store.Invalid, "redirected to https://sso.example.org/login (HTTP 302", "--s3-endpoint",
		},
		{
			"other region", impostor(t, 301, map[string]string{
				"X-Amz-Bucket-Region": "eu-north-1",
				"Content-Type":        "application/xml",
			}, "<Error><Code>PermanentRedirect</Code></Error>"),
			store.Invalid, "region eu-north-1", "eu-north-1",
		},
	} {
		t.Run(strings.ReplaceAll(c.name, " ", "-"), func(t *testing.T) {
			s := open(t, store.Config{
				URL: "s3://bucket/p",
				S3:  store.S3Options{Endpoint: c.endpoint, AccessKeyID: "a", SecretAccessKey: "b"},
			})
			began := time.Now()
			for op, err := range everything(t, s) {
				if store.KindOf(err) != c.kind || !strings.Contains(err.Error(), c.text) ||
					strings.Contains(err.Error(), "hunter2") {
					t.Errorf("%s: got %v, want the kind %q with %q", op, err, c.kind, c.text)
				}
				if !strings.Contains(store.HintFor(err).String(), c.hint) {
					t.Errorf("%s: hint %q, want %q in it", op, store.HintFor(err), c.hint)
				}
				if strings.Contains(fmt.Sprint(err), "attempts") {
					t.Errorf("%s: got %v, want a single attempt", op, err)
				}
			}
			t.Log(time.Since(began))
		})
	}
}

// TestBrokenMarkup checks that a refusal whose body is no XML is judged by its status. A gateway can pass for
// S3 because of its headers.
func TestBrokenMarkup(t *testing.T) {
	t.Parallel()
	html := map[string]string{"Content-Type": "text/html", "X-Amz-Cf-Id": "x"}
	for status, want := range map[int]store.Kind{403: store.Denied, 413: store.TooLarge} {
		s := open(t, store.Config{URL: "s3://bucket/p", S3: store.S3Options{
			Endpoint:    impostor(t, status, html, `<html><META HTTP-EQUIV="Content-Type"><body>no</body></html>`),
			AccessKeyID: "a", SecretAccessKey: "b",
		}})
		_, err := s.Put(t.Context(), "a", src([]byte("x")), store.PutOptions{})
		if store.KindOf(err) != want || strings.Contains(fmt.Sprint(err), "attempts") {
			t.Errorf("%d: got %v, want the kind %q at once", status, err, want)
		}
	}
}

// TestGatewayAway checks that a Put is retried if a load balancer answers in HTML that the store is
// unavailable.
func TestGatewayAway(t *testing.T) {
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{})
	cfg := below(t, s3, s3.StoreConfig())
	cfg.S3.BackoffMax = time.Millisecond
	left := 3
	cfg.S3.Transport = func(next http.RoundTripper) http.RoundTripper {
		return roundTrip(func(req *http.Request) (*http.Response, error) {
			if left--; left >= 0 {
				w := httptest.NewRecorder()
				w.Header().Set("Content-Type", "text/html")
				w.WriteHeader(http.StatusBadGateway)
				_, _ = w.WriteString("<html>502</html>")
				return w.Result(), nil
			}
			return next.RoundTrip(req)
		})
	}
	if _, err := open(t, cfg).Put(t.Context(), "a", src([]byte("x")),
		store.PutOptions{IfAbsent: true}); err != nil {
		t.Error(err)
	}
}

// TestBodyLimit checks that a large object is sent in parts if a proxy limits the size of requests.
func TestBodyLimit(t *testing.T) {
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{})
	data := bytes.Repeat([]byte("0123456789abcdef"), 20<<16)
	for limit, kind := range map[int64]store.Kind{10 << 20: "", 1 << 20: store.TooLarge} {
		cfg := below(t, s3, s3.StoreConfig())
		cfg.S3.Transport = func(next http.RoundTripper) http.RoundTripper {
			return roundTrip(func(req *http.Request) (*http.Response, error) {
				if req.ContentLength <= limit {
					return next.RoundTrip(req)
				}
				w := httptest.NewRecorder()
				w.Header().Set("Content-Type", "text/html")
				w.WriteHeader(http.StatusRequestEntityTooLarge)
				return w.Result(), nil
			})
		}
		s := open(t, cfg)
		key := fmt.Sprint("limit-", limit)
		if _, err := s.Put(t.Context(), key, src(data),
			store.PutOptions{IfAbsent: true}); store.KindOf(err) != kind {
			t.Errorf("Put with a limit of %d bytes: got %v, want the kind %q", limit, err, kind)
		}
		if kind == "" {
			wantContent(t, s, key, data)
		} else if _, err := s.Head(t.Context(), key); !errors.Is(err, store.NotFound) {
			t.Errorf("Head after a failed Put with a limit of %d bytes: got %v, want %v", limit, err,
				store.NotFound)
		}
	}
	if left := s3.Uploads(); len(left) > 0 {
		t.Errorf("multipart uploads left: %q", left)
	}
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

// TestSettingsThatNeverWork checks that wrong settings are reported without retries, and not as the store's
// fault.
func TestSettingsThatNeverWork(t *testing.T) {
	s3 := lab.StartS3(t, lab.S3Options{})
	list := func(cfg store.Config) error {
		for _, err := range open(t, cfg).List(t.Context(), "", "") {
			return err
		}
		return nil
	}
	plain := s3.StoreConfig()
	plain.S3.Endpoint, plain.S3.CAFile = strings.Replace(s3.Endpoint, "https:", "http:", 1), ""
	err := list(plain)
	wantKind(t, err, store.Invalid, "speaks TLS")
	if strings.Contains(err.Error(), "attempts") || !strings.Contains(store.HintFor(err).String(), "https://") {
		t.Errorf("http:// to TLS: %v, hint %q", err, store.HintFor(err))
	}
	for _, name := range []string{"AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "true")
			err := list(s3.StoreConfig())
			wantKind(t, err, store.Invalid, "endpoint")
			if strings.Contains(err.Error(), "attempts") || !strings.Contains(store.HintFor(err).String(), "AWS_") {
				t.Errorf("%v, hint %q", err, store.HintFor(err))
			}
		})
	}
	// A proxy that refuses to connect.
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter,
		_ *http.Request,
	) {
		w.WriteHeader(http.StatusProxyAuthRequired)
	}))
	defer proxy.Close()
	cfg := s3.StoreConfig()
	cfg.S3.Transport = viaProxy(t, proxy.URL)
	err = list(cfg)
	wantKind(t, err, store.Unreachable, "proxy "+strings.TrimPrefix(proxy.URL, "http://"), "407")
	if strings.Contains(err.Error(), "attempts") {
		t.Errorf("got %v, want a single attempt", err)
	}
}

// viaProxy sets the proxy of a transport. One from the environment never applies to loopback addresses.
func viaProxy(t *testing.T, address string) func(http.RoundTripper) http.RoundTripper {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, address, nil)
	if err != nil {
		t.Fatal(err)
	}
	return func(next http.RoundTripper) http.RoundTripper {
		next.(*http.Transport).Proxy = http.ProxyURL(req.URL)
		return next
	}
}

// TestNoKeysAnywhere checks that a machine without keys and metadata service reports within 3 s where it
// looked.
func TestNoKeysAnywhere(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections and never answers
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	none := filepath.Join(t.TempDir(), "credentials")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": none,
		"AWS_SHARED_CREDENTIALS_FILE": none,
		"AWS_EC2_METADATA_DISABLED":   "", "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://" +
			silent.Addr().String(),
	} {
		t.Setenv(name, value)
	}
	s := open(t, store.Config{URL: "s3://bucket/p", S3: store.S3Options{Endpoint: "https://127.0.0.1:1"}})
	began := time.Now()
	_, err = s.Head(t.Context(), "x")
	took := time.Since(began)
	wantKind(t, err, store.BadCredentials, "no S3 keys found", "AWS_ACCESS_KEY_ID", none, "EC2")
	if len(err.Error()) > 300 || !strings.Contains(store.HintFor(err).String(), "s3.access_key_id_file") {
		t.Errorf("%v, hint %q", err, store.HintFor(err))
	}
	if most := lab.Busy(10 * time.Second); took > most { // usually 2.4 s; the SDK's own provider needs 51 s
		t.Errorf("took %v, want at most %v", took, most)
	}
}

// TestDirectoryOfAnother checks that files of root in the daemon's directory belong to the daemon's user, and
// that root follows no link out of it.
func TestDirectoryOfAnother(t *testing.T) {
	lab.NeedRoot(t)
	const daemon = 4711
	dir, outside := t.TempDir(), t.TempDir()
	victim := filepath.Join(outside, "put-victim")
	if err := errors.Join(os.Chown(dir, daemon, daemon), os.WriteFile(victim, []byte("x"), 0o600),
		os.Chtimes(victim, time.Time{}, time.Now().Add(-48*time.Hour))); err != nil {
		t.Fatal(err)
	}
	s := open(t, store.Config{URL: dir})
	for _, opts := range []store.PutOptions{{IfAbsent: true}, {}} {
		if _, err := s.Put(t.Context(), "main/a/b", src([]byte("x")), opts); err != nil {
			t.Fatal(err)
		}
	}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := d.Info()
		if err == nil && st.Sys().(*syscall.Stat_t).Uid != daemon {
			t.Errorf("%s belongs to user %d, want %d", path, st.Sys().(*syscall.Stat_t).Uid, daemon)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	// Links that replace the directories for objects and for temporary files.
	for _, link := range []string{"main", ".steward/tmp", ".steward"} {
		path := filepath.Join(dir, link)
		if err := errors.Join(os.RemoveAll(path), os.Symlink(outside, path)); err != nil {
			t.Fatal(err)
		}
		again := open(t, store.Config{URL: dir})
		if _, err := again.Put(t.Context(), "main/c", src([]byte("x")), store.PutOptions{}); err == nil {
			t.Errorf("Put through the link %s succeeded", link)
		}
		_ = again.Delete(t.Context(), "main/put-victim")
		if left, err := os.ReadDir(outside); err != nil || len(left) != 1 {
			t.Errorf("link %s: got %v, %v outside the store, want one file", link, left, err)
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}
