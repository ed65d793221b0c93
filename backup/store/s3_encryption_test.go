package store_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/provider"
)

func TestKMSRefusals(t *testing.T) {
	t.Parallel()
	front := provider.Start(t, lab.StartS3(t, lab.S3Options{}), provider.Profile{})
	cfg := front.StoreConfig()
	cfg.S3.Attempts = 1
	s := open(t, cfg)
	for _, c := range []struct {
		status        int
		code, message string
		get, put      store.Kind
	}{
		{400, "KMS.DisabledException", "key is disabled", store.Unreadable, store.Denied},
		{400, "KMS.KMSInvalidStateException", "key is pending deletion", store.Unreadable, store.Denied},
		{404, "kms:KeyNotFound", "key does not exist", store.Unreadable, store.Denied},
		{403, "AccessDenied", "not authorized to perform: kms:Decrypt", store.Unreadable, store.Denied},
		{400, "KMS.ThrottlingException", "rate exceeded", store.Unavailable, store.Unavailable},
	} {
		front.Use(provider.Profile{Replies: []provider.Reply{{
			When:   func(*http.Request) bool { return true },
			Status: c.status, Code: c.code, Message: c.message,
		}}})
		_, err := s.Get(t.Context(), "a", 0, -1)
		wantKind(t, err, c.get, c.code)
		_, err = s.Put(t.Context(), "a", src([]byte("x")), store.PutOptions{})
		wantKind(t, err, c.put, c.code)
		if hint := store.HintFor(err); strings.Contains(hint.String(), "KMS key") != (c.put == store.Denied) {
			t.Errorf("%s: hint %q", c.code, hint)
		}
	}
}

// TestMinIOEncrypts writes single and multipart objects with a real KMS key.
func TestMinIOEncrypts(t *testing.T) {
	lab.System(t)
	secret := base64.StdEncoding.EncodeToString(make([]byte, 32))
	t.Setenv("MINIO_KMS_SECRET_KEY", "etcd:"+secret)
	s3 := lab.StartS3(t, lab.S3Options{MinIO: true})
	cfg := s3.StoreConfig()
	cfg.S3.SinglePutMax, cfg.S3.PartSize = 1<<20, 5<<20
	var reported atomic.Value
	reader := open(t, provider.Start(t, s3, provider.Profile{Replies: []provider.Reply{{
		When: func(*http.Request) bool { return true },
		Edit: func(r *http.Response) { reported.Store(r.Header.Get("X-Amz-Server-Side-Encryption")) },
	}}}).StoreConfig())
	for want, e := range map[string]store.Encryption{"AES256": {Mode: "AES256"}, "aws:kms": {KMSKey: "etcd"}} {
		cfg.S3.Encryption = e
		s := open(t, cfg)
		for _, size := range []int{1, 6 << 20} {
			key := fmt.Sprint(cfg.S3.Encryption.Mode, size)
			_, err := s.Put(t.Context(), key, src(make([]byte, size)), store.PutOptions{IfAbsent: true})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := reader.Head(t.Context(), key); err != nil || reported.Load() != want {
				t.Errorf("%s is encrypted with %q: %v", key, reported.Load(), err)
			}
		}
		if got := probe(t, s); !strings.Contains(got, "compare-and-swap yes") {
			t.Errorf("%+v: %s", cfg.S3.Encryption, got)
		}
	}
	cfg.S3.Encryption = store.Encryption{KMSKey: "unknown"}
	_, err := open(t, cfg).Put(t.Context(), "a", src([]byte("x")), store.PutOptions{})
	wantKind(t, err, store.Denied)
}
