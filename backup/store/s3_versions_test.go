package store_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// TestOldest lists and reads first versions. In the soak, responses also end among the versions of a key.
func TestOldest(t *testing.T) {
	t.Parallel()
	servers := map[string]lab.S3Options{"versitygw": {Versioning: true}}
	if lab.Soaking() {
		servers["MinIO"] = lab.S3Options{Versioning: true, MinIO: true}
		servers["Ceph"] = lab.S3Options{Versioning: true, Ceph: true}
	}
	for name, o := range servers {
		t.Run(name, func(t *testing.T) { readOldest(t, lab.StartS3(t, o)) })
	}
}

func readOldest(t *testing.T, s3 *lab.S3) {
	cfg := s3.StoreConfig()
	now := open(t, cfg)
	keys, versions := []string{"a", "b%20+d", "e/f", "e/ff", "live/gone", "live/lease", "z"}, 3
	if lab.Soaking() {
		versions = 37
		for i := range 25 {
			keys = append(keys, fmt.Sprintf("m/%d/%d", i%3, i))
		}
	}
	for _, key := range keys {
		for i := range versions {
			if _, err := now.Put(t.Context(), key, src(make([]byte, i+1)), store.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, key := range []string{"e/f", "live/gone"} {
		if err := now.Delete(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
	cfg.S3.Oldest = func(key string) bool { return !strings.HasPrefix(key, "live/") }
	oldest := open(t, cfg)
	wantSize := func(s store.Store, key string, want int) {
		t.Helper()
		body, err := s.Get(t.Context(), key, 0, -1)
		if err != nil {
			t.Fatal(err)
		}
		defer body.Close()
		if got, err := io.ReadAll(body); err != nil || len(got) != want {
			t.Errorf("%s: read %d bytes, want %d: %v", key, len(got), want, err)
		}
	}
	listed := []string{"a", "live/gone"} // neither may be listed
	for info, err := range oldest.List(t.Context(), "", "a") {
		want := 1
		if info.Key == "live/lease" {
			want = versions
		}
		head, headErr := oldest.Head(t.Context(), info.Key)
		if err != nil || headErr != nil || info.Size != int64(want) || head.Size != info.Size {
			t.Fatalf("listed %+v, %v; head %+v, %v", info, err, head, headErr)
		}
		wantSize(oldest, info.Key, want)
		listed = append(listed, info.Key)
	}
	slices.Sort(keys)
	if slices.Sort(listed); !slices.Equal(listed, keys) {
		t.Errorf("listed %q, want %q", listed, keys)
	}
	_, err := oldest.Head(t.Context(), "b")
	wantKind(t, err, store.NotFound)

	linked := s3.StoreConfig()
	if linked.S3.Links, err = cfg.LinksTo(t.Context(), []string{"e/f"}, time.Hour); err != nil {
		t.Fatal(err)
	}
	wantSize(open(t, linked), "e/f", 1)
}
