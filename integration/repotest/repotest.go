package repotest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// Day is the time of the first backup in a test.
var Day = time.Date(2026, 11, 20, 12, 0, 0, 0, time.UTC)

// IDs of two clusters.
const (
	ClusterA object.ClusterID = 0xcdf818194e3a8c32
	ClusterB object.ClusterID = 0x1234
)

// FileStore returns a store in a temporary directory, and the directory.
func FileStore(t testing.TB) (store.Store, string) {
	t.Helper()
	dir := t.TempDir()
	st, err := store.Open(context.Background(), store.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	return st, dir
}

// NewManifest describes a backup of 544 bytes of content in one block; data is the content of its object.
func NewManifest(tl object.Timeline, rev object.Revision, at time.Time) (m *object.Manifest, data []byte) {
	data = make([]byte, 400)
	_, _ = rand.Read(data)
	id := object.NewSnapshotID(at)
	m = &object.Manifest{
		ID: id, Cluster: "main", Timeline: tl,
		Database: object.Database{
			Revision: rev, Keys: 7, HashKV: 99, Size: 512,
			SHA256: sha256.Sum256([]byte("db")),
		},
		Source: object.Source{
			EtcdVersion: "3.6.16", MemberID: "8e9e05c52164694d", Quorum: true, RaftTerm: 5,
			RaftIndex: 1000, Host: "m1", Steward: "test",
		},
		Object: object.DataObject{
			Key: object.DataKey(tl, rev, id, true), Size: 400, SHA256: sha256.Sum256(data),
			Recipients: []string{"age1test"},
			BlockSize:  1 << 20, Blocks: []object.Block{{Size: 200, SHA256: sha256.Sum256(data[:200])}},
		},
	}
	return m, data
}

// Source returns an upload of data.
func Source(data []byte) store.Source {
	return store.Source{Reader: bytes.NewReader(data), Size: int64(len(data)), SHA256: sha256.Sum256(data)}
}

// writer is the part of a repository that writes backups.
type writer interface {
	PutData(ctx context.Context, m *object.Manifest, src store.Source) error
	PutManifest(ctx context.Context, m *object.Manifest) error
}

// TakeBackup stores a complete backup.
func TakeBackup(t testing.TB, r writer, tl object.Timeline, rev object.Revision,
	at time.Time,
) *object.Manifest {
	t.Helper()
	m, data := NewManifest(tl, rev, at)
	if err := r.PutData(t.Context(), m, Source(data)); err != nil {
		t.Fatal(err)
	}
	if err := r.PutManifest(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	return m
}

// PutRaw stores an object.
func PutRaw(t testing.TB, st store.Store, key string, data []byte) {
	t.Helper()
	if _, err := st.Put(t.Context(), key, Source(data), store.PutOptions{}); err != nil {
		t.Fatal(err)
	}
}

// GetRaw reads an object.
func GetRaw(t testing.TB, st store.Store, key string) []byte {
	t.Helper()
	body, err := st.Get(t.Context(), key, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(body)
	if err := errors.Join(err, body.Close()); err != nil {
		t.Fatal(err)
	}
	return data
}

// Exists reports whether a store has an object.
func Exists(t testing.TB, st store.Store, key string) bool {
	t.Helper()
	_, err := st.Head(t.Context(), key)
	if err != nil && !errors.Is(err, store.NotFound) {
		t.Fatal(err)
	}
	return err == nil
}

// KeysOf returns all keys of a store.
func KeysOf(t testing.TB, st store.Store) []string {
	t.Helper()
	var keys []string
	for info, err := range st.List(t.Context(), "", "") {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, info.Key)
	}
	return keys
}

func sumHex(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Reseal changes a document and updates its checksum.
func Reseal(t testing.TB, sealed []byte, from, to string) []byte {
	t.Helper()
	b := bytes.Replace(sealed, []byte(from), []byte(to), 1)
	if bytes.Equal(b, sealed) {
		t.Fatalf("%q is not in the document", from)
	}
	return FixChecksum(b)
}

// FixChecksum updates the checksum of a document, if it is long enough for one.
func FixChecksum(doc []byte) []byte {
	at := len(doc) - len("\"\n}\n") - 64
	if at <= 0 {
		return doc
	}
	doc = slices.Clone(doc)
	copy(doc[at:], strings.Repeat("0", 64))
	copy(doc[at:], sumHex(doc))
	return doc
}

// Host is a machine with a signing key.
type Host struct {
	name   string
	Signer *trust.Signer
}

// NewHost returns a machine with a new key.
func NewHost(t testing.TB, name string) Host {
	t.Helper()
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return Host{name, trust.NewSigner(private)}
}

// Pin returns the host and its public key.
func (h Host) Pin() trust.Pin { return trust.Pin{Host: h.name, Key: h.Signer.Key()} }

// Policy signs as h and trusts the others.
func (h Host) Policy(others ...Host) *trust.Policy {
	ring := &trust.Ring{}
	ring.AddOwn(h.Pin())
	for _, o := range others {
		ring.Add(o.Pin(), trust.Host)
	}
	return &trust.Policy{Signer: func() (*trust.Signer, error) { return h.Signer, nil }, Ring: ring}
}

// TrustingAnybody wraps repo.Open for a test that is not about signatures. It is generic because the tests of
// package repo import this one.
func TrustingAnybody[R interface {
	comparable
	TrustingAnybody() R
}](r R, err error) (R, error) {
	if r != *new(R) {
		r.TrustingAnybody()
	}
	return r, err
}

// StoreOf returns a store in a temporary directory.
func StoreOf(t testing.TB) store.Store {
	st, _ := FileStore(t)
	return st
}
