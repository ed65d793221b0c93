package store_test

import (
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/internal/backup/ability"
)

// ownStore is a caller's store that hides the one inside.
type ownStore struct{ store.Store }

type wrapper struct{ store.Store }

func (w wrapper) Unwrap() store.Store { return w.Store }

// TestAbilities checks that abilities pass through wrappers, and that a URL lends none to a caller's store.
func TestAbilities(t *testing.T) {
	t.Parallel()
	bucket := open(t, store.Config{URL: "s3://b/p", S3: store.S3Options{
		Region: "r", AccessKeyID: "a", SecretAccessKey: "b",
	}})
	dir := open(t, store.Config{URL: t.TempDir()})
	for name, c := range map[string]struct {
		st   store.Store
		want ability.Set
		isS3 bool
	}{
		"bucket":    {bucket, ability.OfURL("S3://b"), true},
		"wrapped":   {wrapper{wrapper{bucket}}, ability.OfURL("s3://b"), true},
		"own":       {wrapper{ownStore{bucket}}, ability.Set{}, false},
		"directory": {wrapper{dir}, ability.Set{Mounted: true}, false},
	} {
		if got := ability.Of(c.st); got != c.want || (got.Settings == ability.S3) != c.isS3 {
			t.Errorf("%s: got %+v, want %+v; of S3: %v", name, got, c.want, c.isS3)
		}
	}
}
