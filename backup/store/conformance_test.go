package store_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
)

// open opens a store.
func open(t *testing.T, cfg store.Config) store.Store {
	t.Helper()
	s, err := store.Open(t.Context(), cfg)
	if err != nil {
		t.Fatalf("Open %s: %v", cfg.URL, err)
	}
	return s
}

// below returns a configuration with a prefix for this test.
func below(t *testing.T, s3 *lab.S3, cfg store.Config) store.Config {
	cfg.URL = "s3://" + s3.Bucket + "/" + strings.ReplaceAll(t.Name(), "#", "-")
	return cfg
}

func uploadsOf(s3 *lab.S3) func(*testing.T) []string {
	return func(*testing.T) []string { return s3.Uploads() }
}

func TestFile(t *testing.T) {
	t.Parallel()
	var root string
	storetest.Run(t, func(t *testing.T) store.Store {
		root = t.TempDir()
		return open(t, store.Config{URL: "file://" + root})
	}, storetest.Options{Leftovers: func(t *testing.T) []string {
		left, err := filepath.Glob(filepath.Join(root, ".steward", "tmp", "*"))
		if err != nil {
			t.Fatal(err)
		}
		checkModes(t, root)
		return left
	}})
}

// checkModes checks that only the owner can read backups.
func checkModes(t *testing.T, root string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err != nil || path == root {
			return err
		}
		st, err := d.Info()
		if err != nil {
			return err
		}
		want := os.FileMode(0o600)
		if d.IsDir() {
			want = 0o700
		}
		if st.Mode().Perm() != want {
			t.Errorf("%s has mode %v, want %v", path, st.Mode().Perm(), want)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestS3(t *testing.T) {
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{})
	storetest.Run(t, func(t *testing.T) store.Store {
		return open(t, below(t, s3, s3.StoreConfig()))
	}, storetest.Options{Leftovers: uploadsOf(s3)})
}

// TestDirectoryMarkers checks that empty objects that consoles and file system drivers create for directories
// are ignored, also in a listing of many pages.
func TestDirectoryMarkers(t *testing.T) {
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{})
	cfg := below(t, s3, s3.StoreConfig())
	s := open(t, cfg)
	var want []string
	var g errgroup.Group
	g.SetLimit(8)
	for i := range 1010 {
		want = append(want, fmt.Sprintf("main/a/snapshots/%04d", i))
	}
	want = append(want, "main/coordination/daemons/a", "main/repository.json")
	for _, key := range want {
		g.Go(func() error {
			_, err := s.Put(t.Context(), key, src([]byte(key)), store.PutOptions{})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"main/", "main/a/", "main/coordination/"} {
		path := strings.TrimPrefix(cfg.URL, "s3://") + "/" + dir
		if status, body := s3.Do("PUT", path, nil, nil); status != 200 {
			t.Fatalf("PUT %s: %d %s", path, status, body)
		}
	}
	var got []string
	for info, err := range s.List(t.Context(), "main/", "") {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, info.Key)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("List (-want +got):\n%s", diff)
	}
}

// TestS3Multipart sends everything above 1000 bytes in parts.
func TestS3Multipart(t *testing.T) {
	lab.System(t)
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{})
	storetest.Run(t, func(t *testing.T) store.Store {
		cfg := below(t, s3, s3.StoreConfig())
		cfg.S3.SinglePutMax = 1000
		cfg.S3.PartSize = 5 << 20
		return open(t, cfg)
	}, storetest.Options{Leftovers: uploadsOf(s3), Quick: true})
}

func TestS3PlainHTTP(t *testing.T) {
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{PlainHTTP: true})
	storetest.Run(t, func(t *testing.T) store.Store {
		return open(t, below(t, s3, s3.StoreConfig()))
	}, storetest.Options{
		Leftovers: uploadsOf(s3), Quick: true, Only: []string{
			"Content", "Ranges", "Exclusive", "Swap",
			"OddKeys", "Errors",
		},
	})
}

// TestS3Faulty runs the same suite while about every fourth request fails.
func TestS3Faulty(t *testing.T) {
	lab.System(t)
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{})
	storetest.Run(t, func(t *testing.T) store.Store {
		tr := storetest.NewTransport(storetest.TransportOptions{
			Seed: lab.Seed(t) | 1,
			Chance: map[storetest.Fault]float64{
				storetest.LostAnswer: 0.05, storetest.LateError500: 0.03, storetest.Refused: 0.03,
				storetest.Reset: 0.03, storetest.Error500: 0.03, storetest.Error503: 0.03,
				storetest.Conflict: 0.05, storetest.CutBody: 0.05, storetest.Slow: 0.02,
			},
			Spare: func(req *http.Request, f storetest.Fault) bool {
				// If the response to CreateMultipartUpload is lost, the ID of the upload is unknown. Only the
				// bucket's lifecycle rule can remove it (docs/reference/security.md).
				return begins(req) && (f == storetest.LostAnswer || f == storetest.LateError500 ||
					f == storetest.CutBody)
			},
		})
		t.Cleanup(func() { t.Logf("seed %d, injected %v", tr.Seed, tr.Counts()) })
		cfg := below(t, s3, s3.StoreConfig())
		cfg.S3.Transport = tr.Wrap
		cfg.S3.BackoffMax = 5 * time.Millisecond
		return open(t, cfg)
	}, storetest.Options{Leftovers: uploadsOf(s3), Lossy: true})
}

func begins(req *http.Request) bool {
	return req.Method == http.MethodPost && req.URL.Query().Has("uploads")
}
