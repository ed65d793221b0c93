package store_test

import (
	"bytes"
	"fmt"
	"io"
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
	"etcd-steward/integration/provider"
	"etcd-steward/integration/storetest"
)

// TestProviders runs the conformance suite behind each profile.
func TestProviders(t *testing.T) {
	lab.System(t)
	t.Parallel()
	for _, p := range provider.All() {
		t.Run(p.Name, func(t *testing.T) {
			t.Parallel()
			s3 := lab.StartS3(t, lab.S3Options{PlainHTTP: true})
			opts := storetest.Options{Leftovers: uploadsOf(s3), Quick: true}
			if !lab.Soaking() { // the others move many megabytes
				opts.Only = []string{"Missing", "Overwrite", "ExclusiveRace", "Swap", "SwapRace", "ListSmall", "Errors", "Delete"}
			}
			cfg := provider.Start(t, s3, p).StoreConfig()
			switch p.Name {
			case "aws":
				cfg.S3.BackoffMax = time.Millisecond
			case "b2":
				opts.Skip = []string{"ExclusiveRace", "SwapRace"}
			case "gcs": // these expect a condition to fail
				opts.Skip = []string{"Exclusive", "ExclusiveRace", "Swap", "SwapRace", "Missing", "Errors", "OddKeys"}
			case "r2": // these write one key dozens of times
				opts.Skip = []string{"ExclusiveRace", "SwapRace"}
			}
			storetest.Run(t, func(t *testing.T) store.Store {
				s := open(t, below(t, s3, cfg))
				if p.Name == "b2" && lab.Soaking() { // a large stream would not survive the first refusal
					probe(t, s)
					s.Delete(t.Context(), probeKey)
				}
				return s
			}, opts)
			want := "exclusive create yes (also multipart), compare-and-swap yes,"
			if p.Unconditional {
				want = "exclusive create NO, compare-and-swap NO,"
			}
			if got := probe(t, open(t, cfg)); !strings.HasPrefix(got, want) {
				t.Errorf("Probe: got %q, want %q", got, want)
			}
		})
	}
}

// TestCeph runs the conformance suite on Debian's Ceph.
func TestCeph(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{Ceph: true})
	storetest.Run(t, func(t *testing.T) store.Store { return open(t, below(t, s3, s3.StoreConfig())) },
		storetest.Options{Leftovers: uploadsOf(s3)})
	want := "exclusive create yes (multipart: NO), compare-and-swap yes, SHA-256 NO, versioning off, object lock off"
	if got := probe(t, open(t, s3.StoreConfig())); got != want {
		t.Errorf("Probe: got %q, want %q", got, want)
	}
}

// TestFirstWrite checks that a process needs no earlier request to learn what a store accepts.
func TestFirstWrite(t *testing.T) {
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{PlainHTTP: true})
	data := bytes.Repeat([]byte("part "), 1<<20+1)
	once := func() io.Reader { return struct{ io.Reader }{bytes.NewReader(data)} }
	for name, c := range map[string]struct {
		profile provider.Profile
		src     store.Source
	}{
		"conflict of parts": {provider.ConflictOfParts(), store.Source{Reader: bytes.NewReader(data), Size: store.Unknown}},
		"refused checksum":  {provider.R2(), store.Source{Reader: once(), Size: store.Unknown}},
		"refused parts":     {provider.B2(), store.Source{Reader: once(), Size: store.Unknown}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := below(t, s3, provider.Start(t, s3, c.profile).StoreConfig())
			cfg.S3.PartSize, cfg.S3.BackoffMax = 5<<20, time.Millisecond
			if _, err := open(t, cfg).Put(t.Context(), "a", c.src, store.PutOptions{IfAbsent: true}); err != nil {
				t.Fatal(err)
			}
			s := open(t, cfg)
			_, err := s.Put(t.Context(), "a", src([]byte("other")), store.PutOptions{IfAbsent: true})
			wantKind(t, err, store.Exists)
			wantContent(t, s, "a", data)
			if left := s3.Uploads(); len(left) > 0 {
				t.Errorf("uploads left: %q", left)
			}
		})
	}
}

// TestOtherRefusal checks that a 501 for another reason does not turn conditions off.
func TestOtherRefusal(t *testing.T) {
	t.Parallel()
	front := provider.Start(t, lab.StartS3(t, lab.S3Options{}), provider.Profile{Replies: []provider.Reply{{
		When:   func(r *http.Request) bool { return r.Header.Get("X-Amz-Object-Lock-Mode") != "" },
		Status: http.StatusNotImplemented, Code: "NotImplemented",
	}}})
	cfg := front.StoreConfig()
	cfg.S3.ObjectLock = store.ObjectLock{Mode: "governance", Days: 1}
	s := open(t, cfg)
	_, err := s.Put(t.Context(), "a", src([]byte("x")), store.PutOptions{IfAbsent: true, Retain: true})
	wantKind(t, err, store.Unsupported)
	if caps, _ := store.Probe(t.Context(), s, probeKey); caps.Exclusive != store.Yes {
		t.Errorf("got %v, want exclusive creates", caps)
	}
}

// TestExpiredToken lets a web identity's token expire on the way of each kind of request.
func TestExpiredToken(t *testing.T) {
	for _, code := range []string{"ExpiredToken", "TokenRefreshRequired", "InvalidToken"} {
		t.Run(code, func(t *testing.T) { expireToken(t, code) })
	}
}

func expireToken(t *testing.T, code string) {
	s3 := lab.StartS3(t, lab.S3Options{})
	var issued, expired atomic.Int64
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey><SessionToken>%04d</SessionToken>
<Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
			s3.Access, s3.Secret, issued.Add(1), time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
	}))
	defer sts.Close()
	useWebIdentity(t, sts.URL)
	const token = "X-Amz-Security-Token"
	cfg := provider.Start(t, s3, provider.Profile{Replies: []provider.Reply{
		{
			Source: "S3 API reference: error responses",
			When:   func(r *http.Request) bool { return r.Header.Get(token) <= fmt.Sprintf("%04d", expired.Load()) },
			Status: http.StatusBadRequest, Code: code,
		},
		{When: func(*http.Request) bool { return true }, Ignore: []string{token}},
	}}).StoreConfig()
	cfg.S3.AccessKeyID, cfg.S3.SecretAccessKey = "", ""
	s := open(t, cfg)
	expired.Add(1)
	if _, err := s.Put(t.Context(), "a", src([]byte("x")), store.PutOptions{IfAbsent: true}); err != nil {
		t.Fatal(err)
	}
	expired.Add(1)
	wantContent(t, s, "a", []byte("x"))
	expired.Add(1)
	if _, err := s.Head(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	expired.Add(100)
	_, err := s.Get(t.Context(), "a", 0, -1)
	wantKind(t, err, store.BadCredentials, "after 2 attempts")
}

func useWebIdentity(t *testing.T, sts string) {
	t.Helper()
	identity := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(identity, []byte("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL_STS": sts, "AWS_WEB_IDENTITY_TOKEN_FILE": identity, "AWS_REGION": "us-east-1",
		"AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/steward", "AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "",
		"AWS_EC2_METADATA_DISABLED": "true",
	} {
		t.Setenv(name, value)
	}
}

// TestTokenServiceAway fails STS at the first request, and again in the last minute of the keys.
func TestTokenServiceAway(t *testing.T) {
	s3 := lab.StartS3(t, lab.S3Options{})
	var asked atomic.Int64
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) != 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey><SessionToken></SessionToken>
<Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
			s3.Access, s3.Secret, time.Now().Add(55*time.Second).UTC().Format(time.RFC3339))
	}))
	defer sts.Close()
	useWebIdentity(t, sts.URL)
	t.Setenv("AWS_MAX_ATTEMPTS", "1") // of the SDK's client for STS
	cfg := s3.StoreConfig()
	cfg.S3.AccessKeyID, cfg.S3.SecretAccessKey, cfg.S3.BackoffMax = "", "", time.Millisecond
	s := open(t, cfg)
	if _, err := s.Put(t.Context(), "a", src([]byte("x")), store.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	wantContent(t, s, "a", []byte("x"))
	if asked.Load() < 3 {
		t.Error("no renewal was tried")
	}
}

// TestPaging lists from a key onwards in several pages, and has the probe find stores that cannot.
func TestPaging(t *testing.T) {
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{PlainHTTP: true})
	behind := func(p provider.Profile) error {
		return store.ProbePaging(t.Context(), open(t, provider.Start(t, s3, p).StoreConfig()), probeKey)
	}
	if err := behind(provider.S3Proxy()); err != nil {
		t.Error(err)
	}
	err := behind(provider.Profile{Replies: []provider.Reply{{
		When:   func(r *http.Request) bool { return r.URL.Query().Has("continuation-token") },
		Status: http.StatusNotImplemented, Code: "NotImplemented",
	}}})
	wantKind(t, err, store.Unsupported, "several pages")
}

// TestPagingOfServers checks that the probe refuses no server that works.
func TestPagingOfServers(t *testing.T) {
	lab.System(t)
	t.Parallel()
	servers := []lab.S3Options{{MinIO: true}}
	if lab.Soaking() {
		servers = append(servers, lab.S3Options{SeaweedFS: true}, lab.S3Options{Ceph: true})
	}
	for _, o := range servers {
		s := open(t, lab.StartS3(t, o).StoreConfig())
		if err := store.ProbePaging(t.Context(), s, probeKey); err != nil {
			t.Errorf("%+v: %v", o, err)
		}
	}
}
