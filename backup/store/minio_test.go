package store_test

import (
	"errors"
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
)

// TestMinIO runs the conformance suite on MinIO, with the credentials of a session.
func TestMinIO(t *testing.T) {
	lab.System(t)
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{MinIO: true})
	cfg := s3.StoreConfig()
	cfg.S3.AccessKeyID, cfg.S3.SecretAccessKey, cfg.S3.SessionToken = s3.Session()
	storetest.Run(t, func(t *testing.T) store.Store { return open(t, below(t, s3, cfg)) }, storetest.Options{
		Leftovers: uploadsOf(s3), Quick: true,
	})

	s := open(t, below(t, s3, cfg))
	want := "exclusive create yes (also multipart), compare-and-swap yes, SHA-256 yes, versioning off, " +
		"object lock off"
	if got := probe(t, s); got != want {
		t.Errorf("Probe: got %q, want %q", got, want)
	}
	// A full quota refuses new objects, but not deletions.
	if _, err := s.Put(t.Context(), "a", src([]byte("x")), store.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	s3.SetQuota(1)
	_, err := s.Put(t.Context(), "b", src([]byte("x")), store.PutOptions{})
	wantKind(t, err, store.NoSpace, "XMinioAdminBucketQuotaExceeded")
	if err := s.Delete(t.Context(), "a"); err != nil {
		t.Errorf("Delete with a full quota: %v", err)
	}
	// A wrong session token.
	cfg.S3.SessionToken = "x" + cfg.S3.SessionToken[1:]
	_, err = open(t, cfg).Head(t.Context(), "a")
	wantKind(t, err, store.BadCredentials)
}

// TestMinIOLock checks that a locked object cannot be deleted on MinIO.
func TestMinIOLock(t *testing.T) {
	lab.System(t)
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{MinIO: true, ObjectLock: true})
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

// wantServerLock checks that the server itself protects the only version of an object.
func wantServerLock(t *testing.T, s3 *lab.S3) {
	t.Helper()
	key := t.Name() + "/a"
	all, _ := s3.Versions(key)
	if len(all) != 1 {
		t.Fatalf("got the versions %v, want 1", all)
	}
	code, body := s3.Do("DELETE", s3.Bucket+"/"+key+"?versionId="+all[0].VersionID, nil, nil)
	if code < 400 {
		t.Errorf("the server deleted a locked version: %d %s", code, body)
	}
	if left, _ := s3.Versions(key); len(left) != 1 {
		t.Errorf("got the versions %v, want 1", left)
	}
}

// TestUnreadable checks that an object that is encrypted with another key is Unreadable, not Denied, and can
// be replaced and deleted.
func TestUnreadable(t *testing.T) {
	lab.System(t)
	t.Parallel()
	s3 := lab.StartS3(t, lab.S3Options{MinIO: true})
	s := open(t, below(t, s3, s3.StoreConfig()))
	s3.PutWithOwnKey(t.Name()+"/a", []byte("secret"))
	_, err := s.Get(t.Context(), "a", 0, -1)
	wantKind(t, err, store.Unreadable, "Server Side Encryption")
	info, err := s.Head(t.Context(), "a")
	if err != nil || info.Key != "a" || info.ETag == "" {
		t.Fatalf("got %+v, %v", info, err)
	}
	for _, c := range []struct {
		opts store.PutOptions
		kind store.Kind
	}{{store.PutOptions{IfAbsent: true}, store.Exists}, {store.PutOptions{IfMatch: `"0"`}, store.Changed}} {
		_, err := s.Put(t.Context(), "a", src([]byte("x")), c.opts)
		wantKind(t, err, c.kind)
	}
	if _, err := s.Put(t.Context(), "a", src([]byte("x")), store.PutOptions{IfMatch: info.ETag}); err != nil {
		t.Errorf("Put over an unreadable object: %v", err)
	}
	s3.PutWithOwnKey(t.Name()+"/a", []byte("secret"))
	if err := s.Delete(t.Context(), "a"); err != nil {
		t.Errorf("Delete of an unreadable object: %v", err)
	}
}
