package store_test

import (
	"errors"
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
)

// TestSeaweedFS runs the conformance suite on SeaweedFS. Only `make soak` runs it, as the server takes
// minutes to build.
func TestSeaweedFS(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{SeaweedFS: true})
	cfg := s3.StoreConfig()
	storetest.Run(t, func(t *testing.T) store.Store { return open(t, below(t, s3, cfg)) },
		storetest.Options{Leftovers: uploadsOf(s3), Quick: true})

	s := open(t, below(t, s3, cfg))
	want := "exclusive create yes (also multipart), compare-and-swap yes, SHA-256 yes, versioning off, " +
		"object lock off"
	if got := probe(t, s); got != want {
		t.Errorf("Probe: got %q, want %q", got, want)
	}
}

// TestSeaweedFSLock checks that a locked object cannot be deleted on SeaweedFS.
func TestSeaweedFSLock(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{SeaweedFS: true, ObjectLock: true})
	cfg := below(t, s3, s3.StoreConfig())
	cfg.S3.ObjectLock = store.ObjectLock{Mode: "governance", Days: 3}
	s := open(t, cfg)
	if _, err := s.Put(t.Context(), "a", src([]byte("x")),
		store.PutOptions{Retain: true, IfAbsent: true}); err != nil {
		t.Fatal(err)
	}
	if info, err := s.Head(t.Context(), "a"); err != nil || info.RetainUntil.IsZero() {
		t.Errorf("got %+v, %v", info, err)
	}
	if err := s.Delete(t.Context(), "a"); !errors.Is(err, store.Locked) {
		t.Errorf("Delete: got %v, want %v", err, store.Locked)
	}
	wantServerLock(t, s3)
}
