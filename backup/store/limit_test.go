package store_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// TestLimits checks that concurrent transfers share one limit and arrive unchanged. A slow machine can only
// make them take longer, so only the lower bound is checked.
func TestLimits(t *testing.T) {
	t.Parallel()
	const transfers, size, perSecond = 4, 256 << 10, 1 << 20
	data := make([]byte, size)
	_, _ = rand.Read(data)
	s3 := lab.StartS3(t, lab.S3Options{})
	for _, cfg := range []store.Config{{URL: t.TempDir()}, below(t, s3, s3.StoreConfig())} {
		cfg.Limits = store.RateLimits{Upload: perSecond, Download: perSecond}
		st := open(t, cfg)
		limited := func(what string, transfer func(key string) error) {
			var all errgroup.Group
			began := time.Now()
			for i := range transfers {
				all.Go(func() error { return transfer(fmt.Sprint("object", i)) })
			}
			if err := all.Wait(); err != nil || time.Since(began) < 900*time.Millisecond {
				t.Errorf("%s of 1 MiB at 1 MiB/s in %s: %v after %v", what, st, err, time.Since(began))
			}
		}
		limited("upload", func(key string) error {
			src := store.Source{Reader: bytes.NewReader(data), Size: size}
			_, err := st.Put(t.Context(), key, src, store.PutOptions{})
			return err
		})
		limited("download", func(key string) error {
			r, err := st.Get(t.Context(), key, 0, -1)
			if err != nil {
				return err
			}
			defer r.Close()
			got, err := io.ReadAll(r)
			if err == nil && !bytes.Equal(got, data) {
				err = fmt.Errorf("%s has changed", key)
			}
			return err
		})
	}
}
