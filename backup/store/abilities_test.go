package store_test

import (
	"testing"

	"etcd-steward/backup/store"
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
		want store.Abilities
		isS3 bool
	}{
		"bucket":    {bucket, store.AbilitiesOfURL("S3://b"), true},
		"wrapped":   {wrapper{wrapper{bucket}}, store.AbilitiesOfURL("s3://b"), true},
		"own":       {wrapper{ownStore{bucket}}, store.Abilities{}, false},
		"directory": {wrapper{dir}, store.Abilities{Mounted: true}, false},
	} {
		if got := store.AbilitiesOf(c.st); got != c.want || (got.Settings == store.S3Block) != c.isS3 {
			t.Errorf("%s: got %+v, want %+v; of S3: %v", name, got, c.want, c.isS3)
		}
	}
}
